#!/usr/bin/env python3
"""Measures the operations on a job that can't keep up, and how soon a job is at full speed after its rate has jumped.

    bench/slow.py [--rounds 3] [--settle 10] [--limit 60] [ROW...]

Rows are plain, union, broadcast, async, windows, fired, consumer-jump, input-jump and flink; see README.md.
A job runs for --settle seconds before each measurement, and an operation may take --limit seconds.
The exit code is 1 if a target is missed, or if a record is lost or doubled.
"""

import argparse
import collections
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import cluster

SHAPES = ["plain", "union", "broadcast", "async", "windows", "fired"]
JUMPS = ["consumer-jump", "input-jump"]
OPERATION_TARGET = 10  # seconds
JUMP_TARGET = 2  # seconds
RECORDS = 1_000_000

# Times has the seconds of each round, by what was measured.
Times = dict[str, list[float]]


def published(folder: Path) -> list[str]:
    """Returns the lines that a file sink has committed."""
    return [line for path in folder.glob("[!._]*") for line in path.read_text().splitlines()]


def operations(c: cluster.Cluster, shape: str) -> Times:
    """Takes one job through all rounds, lets it finish at full speed, and checks its output."""
    out, savepoints = Path(c.folder, "out"), f"{c.folder}/savepoints"
    program = ["--shape", shape, "--n", str(RECORDS), "--out", str(out)]
    limit = ["--timeout", f"{c.o.limit}s"]
    times: Times = collections.defaultdict(list)

    def timed(verb: str, *args: str) -> str:
        c.weir("wait", c.job, "--for=running", *limit)
        time.sleep(c.o.settle)
        begin = time.monotonic()
        printed = c.weir(verb, *limit, c.job, *args)
        times[verb].append(time.monotonic() - begin)
        return printed

    c.run(*program, parallelism=4, flags=["-D", "restart-strategy.type=none"])
    for _ in range(c.o.rounds):
        timed("rescale", "-p", "3")
        timed("rescale", "-p", "4")
        timed("savepoint", savepoints)
        c.job = timed("upgrade", c.o.bench, "--", *program).split()[-1]
        timed("stop", "-p", savepoints)
        c.job = c.weir("start", "-d", c.job).split()[-1]
    c.weir("wait", c.job, "--for=running", *limit)
    c.job = c.weir("upgrade", *limit, c.job, c.o.bench, "--", *program, "--each", "0s").split()[-1]
    c.weir("wait", c.job)
    numbers = [int(line) for line in published(out)]
    lost, doubled = len(set(range(RECORDS)) - set(numbers)), len(numbers) - len(set(numbers))
    if lost or doubled:
        sys.exit(f"{shape}: {lost} records are lost and {doubled} doubled; see {out}")
    return times


def jump(c: cluster.Cluster, shape: str) -> Times:
    """Returns the time from the jump to the first half second with 90 % of the rate of 6 to 10 s after it."""
    times = []
    for n in range(c.o.rounds):
        out = Path(c.folder, f"out-{n}")
        at = round(10 * (time.time() + c.o.settle))  # in tenths of a second, like the job's output
        c.run("--shape", shape, "--jump-at", 100 * at, "--out", out, parallelism=4)
        time.sleep(max(0, at / 10 + 10.5 - time.time()))
        c.weir("stop", c.job, "-p", f"{c.folder}/savepoints")
        records: collections.Counter[int] = collections.Counter()
        for line in published(out):
            tenth, count = map(int, line.split())
            records[tenth - at] += count
        before, full = rate(records, -30, 0), rate(records, 60, 100)
        print(f"{shape}: from {before:.0f}/s to {full:.0f}/s", flush=True)
        if not 0 < 500 * before < full:
            sys.exit(f"{shape}: the rate has not jumped; if the job started too late, raise --settle; see {out}")
        times.append(next(t for t in range(100) if rate(records, t, t + 5) >= 0.9 * full) / 10)
    return {"full-speed": times}


def rate(records: collections.Counter[int], begin: int, end: int) -> float:
    """Returns the records a second between two times, which are in tenths of a second."""
    return 10 * statistics.fmean(records[t] for t in range(begin, end))


def flinkctl(*args: str) -> None:
    settings = [
        "taskmanager.network.memory.buffer-debloat.enabled: true",
        "execution.checkpointing.unaligned.enabled: true",
        "execution.checkpointing.aligned-checkpoint-timeout: 1s",
        "pekko.ask.timeout: 2min",  # for a busy machine
    ]
    env = {"FLINK_EXTRA": "\n".join(settings), "TM_MEM": "1728m", **os.environ, "RUN_FLAGS": "-d"}
    program = os.environ.get("FLINKCTL", f"{cluster.root}/bench/flink/flinkctl")
    subprocess.run([program, *args], env=env, check=True, stdout=subprocess.DEVNULL)


def flink_rest(path: str, body: dict[str, str] | None = None) -> dict[str, Any]:
    return cluster.call(18081, path, body)


def flink_is_starting(job: str) -> bool:
    vertices = flink_rest(f"/jobs/{job}")["vertices"]
    return not vertices or any(v["tasks"][s] for v in vertices for s in ("CREATED", "SCHEDULED", "DEPLOYING", "INITIALIZING"))


def flink_savepoint(job: str, folder: str) -> float:
    """Returns the seconds of a savepoint. It uses the REST API, because Flink's command must first start a JVM."""
    begin = time.monotonic()
    request = flink_rest(f"/jobs/{job}/savepoints", {"target-directory": folder})["request-id"]
    while not (result := flink_rest(f"/jobs/{job}/savepoints/{request}").get("operation")):
        time.sleep(0.1)
    if "location" not in result:
        sys.exit(f"flink: the savepoint has failed: {result['failure-cause']['stack-trace'].splitlines()[0]}")
    return time.monotonic() - begin


def flink(o: argparse.Namespace) -> Times:
    """Measures savepoints of the shape plain. The first is apart, because it waits for the buffers of the start."""
    flinkctl("install")
    flinkctl("start", "2", "2")
    times = []
    try:
        flinkctl("run", "bench.Main", "--workload", "slow", "--keys", "1000", "--parallelism", "4", "--checkpoint-ms", "1000")
        job = flink_rest("/jobs")["jobs"][0]["id"]
        while flink_is_starting(job):
            time.sleep(1)
        with tempfile.TemporaryDirectory(prefix="weir-bench-") as folder:
            for _ in range(1 + o.rounds):
                time.sleep(o.settle)
                times.append(flink_savepoint(job, folder))
    finally:
        flinkctl("stop")
    return {"first-savepoint": times[:1], "savepoint": times[1:]}


def report(row: str, times: Times) -> float:
    """Prints the median and the range of each measurement, and returns the longest time."""
    cells = [f"{name}={statistics.median(t):.1f}s ({min(t):.1f}-{max(t):.1f})" for name, t in times.items()]
    print(row, *cells, flush=True)
    return max(max(t) for t in times.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", default=[*SHAPES, *JUMPS, "flink"])
    o = cluster.options(parser, bench=f"{cluster.root}/bin/slow", rounds=3, settle=10.0, limit=60)
    if unknown := set(o.rows) - {*SHAPES, *JUMPS, "flink"}:
        parser.error(f"there is no row {min(unknown)}")
    missed = []
    for row in o.rows:
        if row == "flink":
            report(row, flink(o))
            continue
        measure, target = (jump, JUMP_TARGET) if row in JUMPS else (operations, OPERATION_TARGET)
        with cluster.Cluster(o, taskmanagers=2) as c:
            if report(row, measure(c, row)) > target:
                missed.append(f"{row} has missed its target of {target} s")
    sys.exit("\n".join(missed) or None)


if __name__ == "__main__":
    main()
