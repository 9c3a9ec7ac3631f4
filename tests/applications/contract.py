"""The contract with the test, for the Python applications. See README.md."""

import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib.metadata import version
from pathlib import Path
from typing import Any

HOST = os.environ["RING_HOST"]
PORT = int(os.environ["RING_PORT"])
URL = f"redis://{HOST}:{PORT}/0"
NEEDS_TAGS = int(os.environ["NODES_PER_RACK"]) > 1
# A database whose keys are all on one node, for the frameworks that no hash tag helps.
WHOLE_DATABASE = 1 if NEEDS_TAGS else 0

JOBS = 1000
# A broken connection affects only the jobs that were on their way.
MAX_AFFECTED = 10


def print_versions(*packages: str) -> None:
    print("versions", ", ".join(f"{name} {version(name)}" for name in packages))


def pause(word: str) -> None:
    print(word)
    sys.stdin.readline()


def rounds(seconds: float) -> Iterator[int]:
    """Counts rounds of work for this time, and until a node's failure has shown."""
    end, number = time.monotonic() + seconds, 0
    while time.monotonic() < end or number < 100:
        yield number
        number += 1
        time.sleep(0.01)


def retry(error: type[Exception], action: Callable[[], Any]) -> Any:
    """Retries for 10 s, for a framework that does not retry after a broken connection."""
    for _ in range(50):
        try:
            return action()
        except error:
            time.sleep(0.2)
    return action()


@contextmanager
def worker(*arguments: str) -> Iterator[None]:
    """Runs Python, and starts it again if it exits, as Kubernetes does with a worker."""
    is_over = threading.Event()

    def supervise() -> None:
        for _ in range(5):
            with subprocess.Popen([sys.executable, *arguments], stdin=subprocess.DEVNULL) as process:
                while process.poll() is None:
                    if is_over.wait(0.2):
                        process.terminate()
                        return

    supervisor = threading.Thread(target=supervise)
    supervisor.start()
    try:
        yield
    finally:
        is_over.set()
        supervisor.join()


def do_once(number: int) -> None:
    """The work of a job. The file's name acts like a unique key in a database."""
    try:
        Path(f"{number}.done").touch(exist_ok=False)
    except FileExistsError:
        Path(f"{number}.{time.time_ns()}.repeated").touch()


def wait_for_jobs(jobs: range, patience: float) -> list[int]:
    """Returns the jobs that are missing once no job was done for `patience` seconds."""
    missing, end = list(jobs), time.monotonic() + patience
    while missing and time.monotonic() < end:
        time.sleep(0.2)
        left = [number for number in missing if not Path(f"{number}.done").exists()]
        if left != missing:
            missing, end = left, time.monotonic() + patience
    return missing


def count_repeated() -> int:
    return len(list(Path().glob("*.repeated")))


def run_jobs(send: Callable[[int], object]) -> None:
    """Sends all jobs to a queue that may lose a job when a connection breaks."""
    first, second = range(JOBS // 2), range(JOBS // 2, JOBS)
    for number in first:
        send(number)
    missing = wait_for_jobs(first, patience=60)
    assert not missing and not count_repeated(), f"wrong without a failure; missing: {missing}"
    pause("halfway")
    for number in second:
        send(number)
        time.sleep(0.005)
    lost = wait_for_jobs(second, patience=20)
    assert len(lost) <= MAX_AFFECTED, f"{len(lost)} jobs are lost"
    for number in lost:
        send(number)
    missing = wait_for_jobs(second, patience=20)
    assert not missing, f"lost twice: {missing}"
    repeated = count_repeated()
    assert repeated <= MAX_AFFECTED, f"{repeated} jobs were delivered again"
    print(f"result {JOBS} jobs done once; {len(lost)} sent again, {repeated} repeats skipped")
