"""Starts a cluster of Weir processes on this machine, for the other scripts in this folder, and gives access to its REST API and logs."""
import argparse, datetime, glob, json, os, re, shutil, subprocess, sys, tempfile, time, urllib.request
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Self, TypeVar

root = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
T = TypeVar("T")


def options(parser: argparse.ArgumentParser, **more: object) -> argparse.Namespace:
    """Adds the options of every script: programs, ports and settings of the job. Each name in more becomes a further option with that default."""
    for name, default in {"weir": root + "/bin/weir", "bench": root + "/bin/bench", "port": 18181, **more}.items():
        parser.add_argument("--" + name.replace("_", "-"), type=type(default), default=default, help="default: %(default)s")
    parser.add_argument("--config", action="append", default=[], help="KEY=VALUE for the job")
    return parser.parse_args()


def parse(t: str) -> float:
    return datetime.datetime.fromisoformat(re.sub(r"(\.\d{6})\d*", r"\1", t.replace("Z", "+00:00"))).timestamp()


def defines(settings: Iterable[str]) -> list[str]:
    return [x for s in settings for x in ("-D", s)]


def call(port: int, path: str, body: object = None, method: str | None = None) -> Any:
    """Sends a request with JSON to a server on this machine, and returns its response."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"}, method=method)
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.loads(response.read() or "null")


class Processes:
    """Named processes with a temporary folder. Both end with the `with` block, but the folder stays after a failure."""

    def __init__(self, o: argparse.Namespace) -> None:
        self.o = o
        self.folder = tempfile.mkdtemp(prefix="weir-bench-")
        self.started: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        try:
            self.boot()
        except BaseException as e:
            self.__exit__(type(e))
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.stop(*self.started)
        if kind in (None, KeyboardInterrupt):
            shutil.rmtree(self.folder)

    def boot(self) -> None:
        """Starts the first processes."""

    def environment(self, name: str) -> dict[str, str]:
        return dict(os.environ)

    def start(self, name: str, *command: str) -> None:
        with open(f"{self.folder}/{name}.log", "a") as log:
            self.started[name] = subprocess.Popen(command, env=self.environment(name), stdout=log, stderr=log)

    def stop(self, *names: str) -> None:
        for name in names:
            self.started[name].terminate()
        deadline = time.time() + 30
        for process in [self.started.pop(name) for name in names]:
            try:
                process.wait(max(0, deadline - time.time()))
            except subprocess.TimeoutExpired:  # a TaskManager of Flink with ForSt may never end
                process.kill()
                process.wait()

    def execute(self, *command: str) -> str:
        """Runs a command to its end, and returns its output."""
        r = subprocess.run(command, env=self.environment("client"), capture_output=True, text=True)
        if r.returncode:
            sys.exit(f"{' '.join(command)}: exit {r.returncode}: {r.stderr.strip()}; logs are in {self.folder}")
        return r.stdout

    def get(self, path: str) -> Any:
        return call(self.o.port, path)

    def until(self, what: str, f: Callable[[], T | None], seconds: float = 600, pause: float = 0.02) -> T:
        end = time.time() + seconds
        while time.time() < end:
            try:
                if v := f():
                    return v
            except OSError:
                pass
            for name, process in self.started.items():
                if process.poll() is not None:
                    sys.exit(f"{what}: {name} has exited with {process.returncode}; logs are in {self.folder}")
            time.sleep(pause)
        sys.exit(f"{what}: not within {seconds} s; logs are in {self.folder}")


class Cluster(Processes):
    """A JobManager with its REST API at o.port and RPC at the next port, and TaskManagers with their metrics at the ports after these."""

    def __init__(self, o: argparse.Namespace, taskmanagers: int = 1, slots: int = 2) -> None:
        super().__init__(o)
        self.taskmanagers, self.slots, self.job = taskmanagers, slots, ""
        self.rest, self.rpc = f"127.0.0.1:{o.port}", f"127.0.0.1:{o.port + 1}"

    def boot(self) -> None:
        self.jobmanager()
        for i in range(self.taskmanagers):
            self.taskmanager(i)
        self.until("TaskManagers", lambda: self.get("/overview")["taskmanagers"] == self.taskmanagers, 30)

    def jobmanager(self, *flags: str) -> None:
        self.start("jm", self.o.weir, "jobmanager", "--tls", "none", "--rest", self.rest, "--rpc", self.rpc, "--data", f"{self.folder}/jm", *flags)

    def taskmanager(self, i: int, *flags: str) -> None:
        self.start(f"tm{i}", self.o.weir, "taskmanager", "--tls", "none", "--jobmanager", self.rpc, "--slots", str(self.slots),
                   "--data", f"{self.folder}/tm{i}", "--metrics", f"127.0.0.1:{self.o.port + 2 + i}", *flags)

    def weir(self, *args: str) -> str:
        return self.execute(self.o.weir, "-m", self.rest, *args)

    def run(self, *args: object, parallelism: int = 2, flags: Sequence[str] = ()) -> str:
        self.job = self.weir("run", "-d", "-p", str(parallelism), *flags, *defines(self.o.config), self.o.bench, "--", *map(str, args)).split()[-1]
        return self.job

    def describe(self) -> Any:
        return self.get(f"/jobs/{self.job}/describe")  # the CLI would need 45 ms of processor time for each call

    def subtasks(self) -> list[dict[str, Any]]:
        return [s for v in self.describe()["vertices"] for s in v["subtasks"]]

    def checkpoint(self) -> tuple[int, int]:
        """Returns id and bytes of the newest completed checkpoint."""
        c = self.describe().get("last-completed-checkpoint") or {}
        return c.get("id", 0), c.get("bytes", 0)

    def logged(self, message: str, t0: float = 0.0, field: str = "time") -> list[tuple[float, str]]:
        """Returns (time, subtask) of each log line of a worker with this message since t0. field names the time."""
        found = []
        for path in glob.glob(f"{self.folder}/tm*/**/worker-*.log", recursive=True):
            for line in open(path, errors="replace"):
                if f'msg="{message}"' in line and (t := parse(re.findall(field + r"=(\S+)", line)[0])) >= t0 - 0.001:
                    found.append((t, re.findall(r"subtask=(\S+)", line)[0]))
        return sorted(found)

    def first_results(self, t0: float, subtasks: int) -> float | None:
        """Returns the time at which all subtasks of the sink had written a result after t0; None if not all have."""
        at = {s: t for t, s in self.logged("first result", t0)}
        return max(at.values()) if len(at) == subtasks else None
