"""RQ. Its keys have no prefix that could be a hash tag, so with several nodes it needs database 1."""

import sys

from redis import Redis
from redis.backoff import ExponentialBackoff
from redis.retry import Retry
from rq import Queue, SimpleWorker

import contract


def connect() -> Redis:
    return Redis(contract.HOST, contract.PORT, contract.WHOLE_DATABASE, socket_connect_timeout=2, socket_timeout=15,
                 retry=Retry(ExponentialBackoff(cap=1, base=0.1), 10))


def work() -> None:
    # A worker blocks for `worker_ttl` less 15 s, and raises a shorter `socket_timeout` above that.
    SimpleWorker(["default"], connection=connect(), worker_ttl=20).work(logging_level="WARNING")


def main() -> None:
    contract.print_versions("rq", "redis")
    queue = Queue(connection=connect())
    with contract.worker(__file__, "worker"), contract.worker(__file__, "worker"):
        contract.run_jobs(lambda number: queue.enqueue(contract.do_once, number))
    contract.pause("finished")


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        work()
    else:
        main()
