#!/usr/bin/env python3
"""Measures how long the results of a job with large state are delayed when that state changes its host.

    make bench-moves ARGS='[OPTION...] [SCENE...]' [CHECKOUT=FOLDER]

README.md describes the scenes and the columns. The exit code is 1 if a result is lost, doubled or wrong.

    --engine       weir, or Flink with the state backend rocksdb or forst
    --gib          size of the state
    --mib          MiB/s of each host's link to the bucket
    --request-ms   time of each request to the bucket
    --rate         records a second of the whole job
    --timers       each key has a timer, and 2 % of the records set one that fires a second later
    --copies       the job keeps standby copies, and each scene begins when they have been built
    --memory       MiB of each TaskManager of Weir
    --slots        of each host; the job fills four hosts
    --interval     of checkpoints
    --port         the first of 80 ports
"""

import argparse
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import cluster
from moves_engines import HOSTS, Engine, Flink, Weir
from moves_results import PARTITIONS, Result, Results, now

MIB = 2**20
STEADY_MS = 20_000
QUIET_MS = 2000  # a job has settled after this time without a late result or a busy link
UNCOMMITTED_MS = 5000  # and while no older input waits for a checkpoint
COLUMNS = ["scene", "command", "first record", "first commit", "worst", "worst timer", "downloaded", "uploaded",
           "input to commit, p50 / p99", "checkpoint, p50 / p99", "exact", "load"]


class Run:
    """Takes the job on one cluster through scenes. Each scene prints a row."""

    def __init__(self, engine: Engine, folder: Path) -> None:
        self.engine, self.o = engine, engine.o
        keys = max(1, round(self.o.gib * MIB / PARTITIONS)) * PARTITIONS  # of 1 KiB
        self.results = Results(folder, keys, self.o.rate, self.o.timers)
        self.scene, self.rescaled = "", False

    @property
    def weir(self) -> Weir:
        assert isinstance(self.engine, Weir)
        return self.engine

    def load(self) -> None:
        """Starts the job, and lets it build its state while the bucket is still fast."""
        r = self.results

        def loaded() -> bool:
            r.read()
            return r.loaded >= PARTITIONS

        self.engine.submit([f"--keys={r.keys}", f"--rate={r.rate}", f"--timers={r.timers}", f"--epoch={r.epoch}", f"--out={r.out}"])
        self.engine.until("the load of the state", loaded, 3600, 0.25)
        r.begin()
        self.settle()
        self.engine.limit_bucket()

    def play(self, scene: str) -> None:
        if self.rescaled:
            self.engine.rescale(self.engine.parallelism)
            self.rescaled = False
            self.settle()
        self.scene = scene
        self.replace_spare()
        SCENES[scene](self)

    def replace_spare(self) -> None:
        self.engine.replace_spare()
        if self.o.copies:
            self.weir.await_copies()
        self.settle()

    def settle(self) -> None:
        """Waits until the job has caught up, has committed its recent input, and has no more large downloads."""
        disturbed = sampled = now()
        traffic = self.engine.traffic()

        def settled() -> bool:
            nonlocal disturbed, sampled, traffic
            before, seconds = traffic, (now() - sampled) / 1000
            traffic, sampled = self.engine.traffic(), now()
            if self.o.copies:  # they download all the time, and a scene must not wait for a good moment
                downloads = "fetch" in self.weir.describe()
            else:
                downloads = any(n - before.get(link, 0) > self.o.mib * MIB * seconds / 2 for link, n in traffic.items() if link[1] == "Down")
            if downloads:
                disturbed = sampled
            self.results.read()
            return self.results.complete() > max(disturbed + QUIET_MS, self.results.last_late + QUIET_MS, now() - UNCOMMITTED_MS)

        self.engine.until(f"{self.scene or 'load'}: all results, without a backlog", settled, 900, 0.5)

    def transferred(self, direction: str) -> int:
        return sum(n for (_, way), n in self.engine.traffic().items() if way == direction)

    def measure(self, act: Callable[[], object], cells: Callable[[int, int, list[Result]], dict[str, str]]) -> None:
        """Prints the row for the results that are committed from the start of act until the job has settled."""
        downloaded, uploaded, begin = self.transferred("Down"), self.transferred("Up"), now()
        act()
        end = now()
        self.settle()
        downloaded, uploaded = self.transferred("Down") - downloaded, self.transferred("Up") - uploaded
        results = [r for r in self.results.all if r.committed >= begin]
        row = cells(begin, end, results) | {
            "scene": self.scene,
            "worst": seconds(max(r.committed - r.due for r in results if not r.timer)),
            "downloaded": f"{downloaded / MIB:.0f} MiB, {100 * downloaded / (1024 * self.results.keys):.0f} %",
            "uploaded": f"{uploaded / MIB:.0f} MiB",
            "exact": ", ".join(f"{n} {what}" for what, n in self.results.errors.items()) or "yes",
            "load": f"{os.getloadavg()[0]:.1f}",
        }
        if self.o.timers:
            row["worst timer"] = seconds(max(r.committed - r.due for r in results if r.timer))
        print_row([row.get(column, "") for column in COLUMNS])

    def fault(self, act: Callable[[], object]) -> None:
        self.measure(act, lambda begin, _, results: restart(begin, results))

    def command(self, act: Callable[[], object]) -> None:
        self.measure(act, lambda begin, end, results: restart(begin, results) | {"command": seconds(end - begin)})

    def steady(self) -> None:
        durations: dict[int, int] = {}  # by checkpoint

        def watch() -> None:
            begin = now()
            while now() < begin + STEADY_MS:
                time.sleep(0.5)
                durations.update({c["id"]: c["end_to_end_duration"] for c in self.engine.checkpoints() if c["trigger_timestamp"] >= begin})

        self.measure(watch, lambda _begin, _end, results: {
            "input to commit, p50 / p99": percentiles([r.committed - r.due for r in results if not r.timer]),
            "checkpoint, p50 / p99": percentiles(list(durations.values())),
        })

    def worker(self) -> None:
        (pid,) = self.weir.workers(self.weir.busy()[0])
        self.fault(lambda: os.kill(pid, signal.SIGKILL))

    def host(self) -> None:
        host = self.engine.busy()[0]
        self.fault(lambda: self.engine.lose(host))

    def drain(self) -> None:
        host = self.weir.busy()[0]
        self.command(lambda: self.weir.drain(host))

    def rolling(self) -> None:
        busy = self.weir.busy()

        def restart_all() -> None:
            for host in [*(h for h in range(HOSTS) if h not in busy), *busy]:
                self.weir.drain(host)
                self.weir.stop(f"tm{host}")
                self.weir.taskmanager(host)
            self.weir.weir("wait", self.weir.job, "--for=running")

        self.command(restart_all)

    def rescale(self) -> None:
        self.rescaled = True
        self.command(lambda: self.engine.rescale(HOSTS * self.o.slots))

    def host_after_upgrade(self) -> None:
        self.weir.upgrade()
        self.settle()
        self.replace_spare()  # the upgrade may have moved a subtask to the spare
        self.host()


# The scenes run in this order, so that no other scene has the files that an upgrade inherits.
SCENES: dict[str, Callable[[Run], None]] = {
    "steady": Run.steady, "worker": Run.worker, "host": Run.host, "drain": Run.drain, "rolling": Run.rolling,
    "rescale": Run.rescale, "host-after-upgrade": Run.host_after_upgrade,
    "rescale-wide": Run.rescale, "host-in-memory": Run.host, "worker-default-interval": Run.worker, "steady-folder": Run.steady,
}
FLINK_SCENES = ["steady", "host", "rescale"]


def variant(scene: str, o: argparse.Namespace) -> dict[str, object]:
    """Returns the options that a scene changes. Such a scene has a cluster of its own."""
    variants: dict[str, dict[str, object]] = {
        "rescale-wide": {"slots": 2 * o.slots},
        # A host has a quarter of the state, and 3/8 of its memory are the budget for state.
        "host-in-memory": {"memory": 128 + round(1024 * o.gib)},
        "worker-default-interval": {"interval": ""},
        "steady-folder": {"interval": "100ms", "folder": True},
    }
    return variants.get(scene, {})


def restart(begin: int, results: list[Result]) -> dict[str, str]:
    """Returns when the last of the restarted subtasks had processed a record, and when it had committed one."""
    restarted = [r for r in results if r.opened >= begin and not r.timer]
    firsts = [min((r for r in restarted if r.subtask == s), key=lambda r: r.processed) for s in {r.subtask for r in restarted}]
    if not firsts:
        sys.exit("no subtask has restarted")
    return {"first record": seconds(max(r.processed for r in firsts) - begin), "first commit": seconds(max(r.committed for r in firsts) - begin)}


def seconds(ms: int) -> str:
    return f"{ms / 1000:.1f} s"


def percentiles(ms: list[int]) -> str:
    ms = sorted(ms)
    return f"{ms[len(ms) // 2]} / {ms[len(ms) * 99 // 100]} ms" if ms else "none"


def print_row(cells: list[str]) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def play(o: argparse.Namespace, scenes: list[str]) -> bool:
    """Plays scenes on a new cluster, and returns whether its results are exact."""
    # The results are kept in memory, so that the sink does not wait for a disk that all hosts share.
    with tempfile.TemporaryDirectory(prefix="weir-bench-", dir="/dev/shm") as folder, (Weir if o.engine == "weir" else Flink)(o) as engine:
        run = Run(engine, Path(folder))
        run.load()
        for scene in scenes:
            run.play(scene)
        return not run.results.errors


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenes", nargs="*", metavar="SCENE", help=f"default: all, which are {', '.join(SCENES)}")
    parser.add_argument("--engine", choices=["weir", "rocksdb", "forst"], default="weir")
    parser.add_argument("--timers", action="store_true")
    parser.add_argument("--copies", action="store_true")
    parser.set_defaults(folder=False)
    o = cluster.options(parser, bench=f"{cluster.root}/bin/moves", bucket=f"{cluster.root}/bin/bucket",
                        gib=0.17, mib=2.0, request_ms=50, rate=400, memory=64, slots=1, interval="1s")
    known = list(SCENES) if o.engine == "weir" else FLINK_SCENES
    if unknown := set(o.scenes) - set(known):
        parser.error(f"{o.engine} has no scene {min(unknown)}; it has {', '.join(known)}")
    if o.copies and o.engine != "weir":
        parser.error("only Weir has standby copies")
    if min(o.gib, o.mib) <= 0 or not 0 < o.rate <= 50_000 or not 0 < o.slots <= 4:
        parser.error("--gib and --mib must be positive, --rate 1 to 50000, and --slots 1 to 4")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    scenes = [s for s in known if s in (o.scenes or known)]
    print(f"{o.engine}: {o.gib} GiB {'with' if o.timers else 'without'} timers{', standby copies' if o.copies else ''}, {o.rate} records/s,"
          f" checkpoints at an interval of {o.interval}, {o.request_ms} ms a request, {o.mib:g} MiB/s a host\n")
    print_row(COLUMNS)
    print_row(["---"] * len(COLUMNS))
    clusters = [[s for s in scenes if not variant(s, o)], *([s] for s in scenes if variant(s, o))]
    exact = [play(argparse.Namespace(**vars(o) | variant(c[0], o)), c) for c in clusters if c]
    sys.exit(None if all(exact) else "the results are not exact")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
