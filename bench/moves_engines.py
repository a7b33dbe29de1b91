"""The clusters of moves.py. Each host is a TaskManager with a data folder and a link to the bucket of its own."""

import abc
import argparse
import os
import shutil
import signal
import subprocess
from typing import Any

import cluster

HOSTS = 5  # one of them is a spare
BUCKET_PORT = 9  # above the first port
CHECKPOINTS = "s3://bucket/checkpoints"


class Engine(cluster.Processes, abc.ABC):
    job = ""

    @property
    def parallelism(self) -> int:
        """The parallelism that leaves one host free."""
        return (HOSTS - 1) * self.o.slots

    def environment(self, name: str) -> dict[str, str]:
        """Leaves out the user's settings and credentials, so that no SDK can reach anything but the bucket."""
        return {
            "PATH": os.environ["PATH"], "HOME": self.folder, "TMPDIR": self.folder,
            "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{self.o.port + BUCKET_PORT}", "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": "unchecked", "AWS_EC2_METADATA_DISABLED": "true",
        }

    def start_bucket(self) -> None:
        os.mkdir(f"{self.folder}/bucket")
        self.start("bucket", self.o.bucket, f"127.0.0.1:{self.o.port + BUCKET_PORT}", f"{self.folder}/bucket")
        self.until("the bucket", lambda: self.traffic() == {}, 30)

    def limit_bucket(self) -> None:
        cluster.call(self.o.port + BUCKET_PORT, f"/-/limit?ms={self.o.request_ms}&mib={self.o.mib}", method="POST")

    def traffic(self) -> dict[tuple[str, str], int]:
        """Returns the bytes so far, by host and direction ("Down" or "Up")."""
        hosts = cluster.call(self.o.port + BUCKET_PORT, "/-/traffic")
        return {(name, way): link["Bytes"] for name, links in hosts.items() if name.startswith("tm") for way, link in links.items()}

    def await_hosts(self, n: int) -> None:
        self.until(f"{n} hosts", lambda: self.get("/overview")["taskmanagers"] == n, 300, 0.2)

    def lose(self, host: int) -> None:
        """Kills the processes of a host, and deletes its data."""
        for pid in [self.started[f"tm{host}"].pid, *self.workers(host)]:
            os.kill(pid, signal.SIGKILL)
        self.started.pop(f"tm{host}").wait()
        shutil.rmtree(f"{self.folder}/tm{host}", ignore_errors=True)  # a worker may not have ended yet

    def replace_spare(self) -> None:
        """Replaces the host that has no subtasks by an empty one."""
        self.until("four busy hosts", lambda: len(self.busy()) == HOSTS - 1, 60, 0.2)
        (spare,) = set(range(HOSTS)) - set(self.busy())
        if f"tm{spare}" in self.started:
            self.stop(f"tm{spare}")
        self.await_hosts(HOSTS - 1)
        shutil.rmtree(f"{self.folder}/tm{spare}", ignore_errors=True)
        self.taskmanager(spare)
        self.await_hosts(HOSTS)

    def checkpoints(self) -> list[dict[str, Any]]:
        """Returns the latest completed checkpoints."""
        return [c for c in self.get(f"/jobs/{self.job}/checkpoints")["history"] if c["status"] == "COMPLETED"]

    def workers(self, host: int) -> list[int]:
        """Returns the ids of the processes that a TaskManager has started for the job."""
        return []

    @abc.abstractmethod
    def taskmanager(self, i: int) -> None: ...

    @abc.abstractmethod
    def submit(self, args: list[str]) -> None: ...

    @abc.abstractmethod
    def busy(self) -> list[int]:
        """Returns the hosts that have subtasks."""

    @abc.abstractmethod
    def rescale(self, parallelism: int) -> None: ...


class Weir(Engine, cluster.Cluster):
    def __init__(self, o: argparse.Namespace) -> None:
        super().__init__(o)
        self.taskmanagers, self.slots = HOSTS - 1, o.slots

    def boot(self) -> None:
        self.start_bucket()
        cluster.Cluster.boot(self)

    def jobmanager(self, *flags: str) -> None:
        store = f"{self.folder}/checkpoints" if self.o.folder else CHECKPOINTS
        # The scenes kill more processes in a few minutes than the blocklist tolerates of a host.
        super().jobmanager(*flags, *cluster.defines([f"execution.checkpointing.dir={store}", "jobmanager.blocklist.failures=0"]))

    def taskmanager(self, i: int, *flags: str) -> None:
        cluster.Cluster.taskmanager(self, i, *flags, "--host", self.address(i), "-D", f"taskmanager.memory.process.size={self.o.memory}mb")

    def address(self, host: int) -> str:
        return f"127.0.0.{host + 2}"

    def submit(self, args: list[str]) -> None:
        settings = ["restart-strategy.exponential-delay.reset-backoff-threshold=2s"]  # so that no scene inherits a backoff
        if self.o.interval:
            settings.append(f"execution.checkpointing.interval={self.o.interval}")
        if self.o.copies:
            settings.append("state.standby-copies=1")
        self.run(*args, parallelism=self.parallelism, flags=cluster.defines(settings))

    def await_copies(self) -> None:
        """Waits until the standby copies have been built, and have made up for the time that this has taken."""
        self.until("the standby copies", lambda: not self.describe()["standby-copies"]["uncovered"], 3600, 0.5)

    def busy(self) -> list[int]:
        pids = {s.get("taskmanager-pid") for s in self.subtasks()}
        return [h for h in range(HOSTS) if (p := self.started.get(f"tm{h}")) and p.pid in pids]

    def workers(self, host: int) -> list[int]:
        return list({s["worker-pid"] for s in self.subtasks() if s["taskmanager-pid"] == self.started[f"tm{host}"].pid})

    def rescale(self, parallelism: int) -> None:
        self.weir("rescale", self.job, "-p", str(parallelism))

    def drain(self, host: int) -> None:
        self.weir("cluster", "drain", self.address(host))

    def upgrade(self) -> None:
        self.job = self.weir("upgrade", self.job, self.o.bench).split()[-1]


FLINKCTL = f"{cluster.root}/bench/flink/flinkctl"
FLINK_SETTINGS = {
    # A killed TaskManager is noticed at the first heartbeat that fails, and the job restarts at once.
    "heartbeat.interval": "200ms",
    "heartbeat.rpc-failure-threshold": "1",
    "restart-strategy.type": "fixed-delay",
    "restart-strategy.fixed-delay.attempts": "100",
    "restart-strategy.fixed-delay.delay": "100ms",
    "pekko.ask.timeout": "2min",  # for a busy machine
    # A rescale begins as soon as the next checkpoint has completed.
    "jobmanager.scheduler": "adaptive",
    "jobmanager.adaptive-scheduler.executing.cooldown-after-rescaling": "0s",
    "execution.checkpointing.incremental": "true",
    "execution.state-recovery.from-local": "true",
    # Records and watermarks do not wait in buffers.
    "execution.buffer-timeout.interval": "10ms",
    "execution.async-state.active-buffer-timeout": "10",
    "pipeline.auto-watermark-interval": "50ms",
    "pipeline.object-reuse": "true",
    # With levels, every fourth checkpoint uploads a rewritten level, and takes as long as the loss of a host.
    "state.backend.rocksdb.compaction.style": "UNIVERSAL",
    "state.backend.forst.compaction.style": "UNIVERSAL",
    "state.backend.rocksdb.use-bloom-filter": "true",
    "state.backend.rocksdb.checkpoint.transfer.thread.num": "8",
    "state.backend.rocksdb.rescaling.use-delete-files-in-range": "true",
    "state.backend.forst.use-bloom-filter": "true",
    "state.backend.forst.rescaling.use-delete-files-in-range": "true",
    "state.backend.forst.executor.read-io-parallelism": "32",
    "state.backend.forst.cache.size-based-limit": "1tb",
    # Each process has fixed credentials, whose access key names its host.
    "s3.access-key": "jm",
    "s3.secret-key": "unchecked",
    "s3.use-instance-credentials": "false",
    "s3.path-style-access": "true",
    "s3.signer-type": "S3SignerType",  # version 4 would hash each upload, which it does not over TLS
    "s3.max-connections": "128",
    "s3.multipart.min-file-size": str(5 * 2**30),  # the bucket can't list parts, and they would share one link anyway
    "security.delegation.tokens.enabled": "false",
}
JVM_FLAGS = [
    # The input is slow, so six optimizing compilers would take more CPU time than they save.
    "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
    "-Dpekko.remote.classic.startup-timeout=2minutes",  # for a busy machine; Flink's setting does not change it
    # The ETags of the bucket are not MD5 sums.
    "-Dcom.amazonaws.services.s3.disableGetObjectMD5Validation", "-Dcom.amazonaws.services.s3.disablePutObjectMD5Validation",
]


class Flink(Engine):
    def environment(self, name: str) -> dict[str, str]:
        settings = FLINK_SETTINGS | {
            "state.backend.type": self.o.engine,
            "execution.checkpointing.interval": self.o.interval,
            "s3.endpoint": f"http://127.0.0.1:{self.o.port + BUCKET_PORT}",
        } | dict(setting.split("=", 1) for setting in self.o.config)
        return super().environment(name) | {
            "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "FLINK_WORK": os.environ.get("FLINK_WORK", ""),
            "FLINK_RUN": self.folder, "FLINK_PORT": str(self.o.port), "TM_MEM": "1728m",
            "FLINK_EXTRA": "\n".join(f"{key}: {value}" for key, value in settings.items()),
            "JAVA_TOOL_OPTIONS": " ".join(JVM_FLAGS),
        }

    def boot(self) -> None:
        subprocess.run([FLINKCTL, "install"], check=True, stdout=subprocess.DEVNULL)
        self.start_bucket()
        self.execute(FLINKCTL, "configure", str(self.o.slots))
        self.start("jm", FLINKCTL, "jobmanager")
        for i in range(HOSTS - 1):
            self.taskmanager(i)
        self.await_hosts(HOSTS - 1)

    def taskmanager(self, i: int) -> None:
        data = f"{self.folder}/tm{i}"
        os.mkdir(data)
        self.start(f"tm{i}", FLINKCTL, "taskmanager", f"tm{i}",
                   *cluster.defines([f"taskmanager.resource-id=tm{i}", f"s3.access-key=tm{i}", f"process.working-dir={data}", f"io.tmp.dirs={data}"]))

    def submit(self, args: list[str]) -> None:
        self.job = self.run(self.parallelism, args)

    def run(self, parallelism: int, args: list[str]) -> str:
        flags = f"RUN_FLAGS=-d -p {parallelism} -Dexecution.checkpointing.dir={CHECKPOINTS}"
        return self.execute("env", flags, FLINKCTL, "run", "bench.Moves", *args).split()[-1]

    def replace_spare(self) -> None:
        """Also runs a small job on the spare, so that its JVM has loaded the state backend, the S3 client and the sink."""
        super().replace_spare()
        job = self.run(self.o.slots, ["--keys=400", "--rate=1", "--timers=true", f"--epoch={self.folder}/never", f"--out={self.folder}/warm-up"])
        self.until("the warm-up", lambda: self.get(f"/jobs/{job}/checkpoints")["counts"]["completed"] >= 3, 600, 0.5)
        cluster.call(self.o.port, f"/jobs/{job}", method="PATCH")
        self.until("the end of the warm-up", lambda: len(self.busy()) == HOSTS - 1, 120, 0.5)

    def busy(self) -> list[int]:
        return sorted(int(t["id"].removeprefix("tm")) for t in self.get("/taskmanagers")["taskmanagers"] if t["freeSlots"] < t["slotsNumber"])

    def rescale(self, parallelism: int) -> None:
        """Returns when all subtasks run. A higher lower bound would restart the job without waiting for a checkpoint."""
        job = f"/jobs/{self.job}"
        bounds = {v["id"]: {"parallelism": {"lowerBound": 1, "upperBound": parallelism}} for v in self.get(job)["vertices"]}
        cluster.call(self.o.port, f"{job}/resource-requirements", bounds, "PUT")
        self.until("the rescale", lambda: all(v["parallelism"] == v["tasks"]["RUNNING"] == parallelism for v in self.get(job)["vertices"]), 900, 0.5)
