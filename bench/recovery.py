#!/usr/bin/env python3
"""Kills (SIGKILL) a TaskManager that runs half of a job, several times, and prints how long the job needs each time:
until every subtask runs again, until each sink subtask has written its first result, until the next completed checkpoint.
    bench/recovery.py [--victim taskmanager|worker] [--rounds 3] [--keys 8000000] [--pad 100] [--fill 300000] [--rate 60000] [--gib 1] [--memory 5g] [--filled FOLDER] [--backend pebble] [--config execution.state-recovery.from-local=false]
A cluster of its own: one JobManager, three one-slot TaskManagers, so that there is a spare slot; count with a checkpoint each 5 s, two subtasks.
A first job fills the state at the rate --fill and stops with a savepoint. A second one starts from it and is measured at the rate --rate. With --filled the
savepoint is kept in that folder, and reused if it exists; with --rounds 0 the script only fills it.
Before the next kill the victim is started again, and there are a spare slot and a new checkpoint. The subtask of a killed worker restarts on the same host,
with its state on the local disk. That of a killed TaskManager restarts in the spare slot, without local state."""
import argparse, glob, os, signal, time
import cluster

a = cluster.options(argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter),
                    rounds=3, keys=8_000_000, pad=100, fill=300_000, rate=60_000, gib=1.0, memory="5g", filled="", backend="pebble", victim="taskmanager")


def all_running(c, t0):
    all = c.subtasks()
    since = [cluster.parse(s["since"]) for s in all if s["state"] == "RUNNING"]
    return max(since) - t0 if len(since) == len(all) and min(since) >= t0 else None


def count(c, rate, *flags):
    c.run("--workload", "count", "--n", 10**11, "--keys", a.keys, "--pad", a.pad, "--backend", a.backend, "--rate", rate, "--checkpoint-ms", 5000, flags=flags)


def filled(c):
    """Returns the savepoint from which the measured job starts."""
    folder = a.filled or c.folder + "/filled"
    if not glob.glob(folder + "/savepoint-*/_metadata"):
        count(c, a.fill)
        c.until("state", lambda: c.checkpoint()[1] >= a.gib * 2**30)
        c.weir("stop", c.job, "--savepointPath", folder, "--type", "native")
        c.until("three slots", lambda: c.get("/overview")["slots-available"] == 3, 60)
    return glob.glob(folder + "/savepoint-*")[0]


def measure(c, start):
    count(c, a.rate, "-s", start)
    for _ in range(3):
        c.next_checkpoint()
    rounds, ran = [], []
    for n in range(a.rounds):
        c.next_checkpoint()
        size = c.checkpoint()[1]
        s = c.subtasks()[0]
        name = next(k for k, v in c.started.items() if v.pid == s["taskmanager-pid"])
        t0 = time.time()
        os.kill(s[a.victim + "-pid"], signal.SIGKILL)
        if a.victim == "taskmanager":
            c.started[name].wait()
        running = c.until("running again", lambda: all_running(c, t0), 120)
        result = c.until("first results", lambda: c.first_results(t0, 2), 120) - t0
        c.next_checkpoint()
        done = time.time() - t0
        rounds.append(result)
        ran.append(running)
        print(f"round={n + 1} state={size / 2**30:.2f}GiB running={running:.2f}s first-result={result:.2f}s next-checkpoint={done:.2f}s", flush=True)
        if a.victim == "taskmanager":
            c.taskmanager(int(name[2:]))
        c.until("a spare slot", lambda: c.get("/overview")["slots-available"] == 1, 60)
    middle = lambda l: sorted(l)[len(l) // 2]
    print(f"recovery rounds={a.rounds} running-median={middle(ran):.2f}s first-result-median={middle(rounds):.2f}s max={max(rounds):.2f}s")


with cluster.Cluster(a, taskmanagers=3, slots=1, config=(f"taskmanager.memory.process.size={a.memory}",)) as c:
    start = filled(c)
    if a.rounds:
        measure(c, start)
