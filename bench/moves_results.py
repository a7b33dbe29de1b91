"""Reads and checks what the job of moves.py has committed. The comment of moves/main.go defines its input and output."""

import collections
import os
import time
from pathlib import Path
from typing import NamedTuple

PARTITIONS = 40
TIMER_SHARE = 50
TIMER_AFTER = 1000  # ms


def now() -> int:
    """Returns the time in ms since 1970, the unit of all times here."""
    return time.time_ns() // 1_000_000


def mix(z: int) -> int:
    z = (z + 0x9E3779B97F4A7C15) % 2**64
    z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    z = (z ^ z >> 27) * 0x94D049BB133111EB % 2**64
    return z ^ z >> 31


class Result(NamedTuple):
    timer: bool
    due: int  # the arrival of a record, or the time of a timer
    subtask: int
    opened: int
    processed: int
    committed: int


class Results:
    def __init__(self, folder: Path, keys: int, rate: int, timers: bool) -> None:
        self.out, self.epoch = folder / "out", folder / "epoch"
        self.out.mkdir()
        self.keys, self.rate, self.timers = keys, rate, timers
        self.zero = 0  # the arrival of record 0
        self.loaded = 0  # partitions
        self.all: list[Result] = []
        self.errors: collections.Counter[str] = collections.Counter()
        self.last_late = 0  # when the job last processed a result that was more than 2 s overdue
        self._files: set[str] = set()
        self._seen: set[tuple[bool, int]] = set()
        self._next_record = self._next_timer = 0  # the first record whose result is missing, and the first whose timer's is
        self._expected: list[int] = []  # the writer that each record must find
        self._writers: dict[int, int] = {}  # by key, after the records of _expected

    def begin(self) -> None:
        """Lets the records arrive."""
        self.zero = now()
        draft = self.epoch.with_suffix(".new")
        draft.write_text(str(self.zero))
        draft.rename(self.epoch)

    def arrival(self, n: int) -> int:
        return self.zero + n * 1000 // self.rate

    def read(self) -> None:
        """Reads the new files. Both sinks commit a file by renaming it, which sets its ctime."""
        for entry in os.scandir(self.out):
            if entry.name[0] not in "._" and entry.name not in self._files:
                self._files.add(entry.name)
                committed = entry.stat().st_ctime_ns // 1_000_000
                for line in Path(entry).read_text().splitlines():
                    self._add(line, committed)

    def complete(self) -> int:
        """Returns the time before which no record and no timer is missing."""
        while (False, self._next_record) in self._seen:
            self._next_record += 1
        while (True, self.arrival(self._next_timer) + TIMER_AFTER) in self._seen:
            self._next_timer += TIMER_SHARE
        records = self.arrival(self._next_record)
        return min(records, self.arrival(self._next_timer) + TIMER_AFTER) if self.timers else records

    def _add(self, line: str, committed: int) -> None:
        kind, number, writer, *rest = line.split()
        timer, n = kind == "timer", int(number)
        subtask, opened, processed = map(int, rest)
        if (timer, n) in self._seen:
            self.errors[f"doubled {kind}s"] += 1
        self._seen.add((timer, n))
        if not timer and n < 0:
            self.loaded += 1
            return
        if writer == "damaged" or not timer and int(writer) != self._writer_before(n):
            self.errors["wrong values"] += 1
        result = Result(timer, n if timer else self.arrival(n), subtask, opened, processed, committed)
        self.all.append(result)
        if processed - result.due > 2000:
            self.last_late = max(self.last_late, processed)

    def _writer_before(self, n: int) -> int:
        """Returns whose value record n finds in a job that never fails."""
        for i in range(len(self._expected), n + 1):
            key = mix(i) % (self.keys // PARTITIONS) * PARTITIONS + i % PARTITIONS
            self._expected.append(self._writers.get(key, key - self.keys))
            if (mix(i) >> 32) % 10 == 0:
                self._writers[key] = i
        return self._expected[n]
