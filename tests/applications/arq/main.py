"""arq. Its transactions have keys with fixed prefixes, so with several nodes it needs database 1."""

import asyncio
import os
import select
import sys
from collections.abc import Callable

from arq import ArqRedis, Worker, create_pool
from arq.connections import RedisSettings
from arq.jobs import Job, JobStatus
from redis import RedisError

import contract

SETTINGS = RedisSettings(contract.HOST, contract.PORT, database=contract.WHOLE_DATABASE,
                         conn_timeout=2, conn_retries=10)


async def job(_context: dict, number: int) -> None:
    contract.do_once(number)


async def work() -> None:
    # The job of a worker that has exited returns 10 s after `job_timeout`.
    await Worker([job], redis_settings=SETTINGS, job_timeout=5, max_jobs=4, poll_delay=0.1,
                 handle_signals=False).async_run()


async def enqueue(pool: ArqRedis, number: int) -> None:
    # The id keeps a retry from enqueueing the job twice. A crash of the leader fails the watch on
    # that id, which arq takes for a duplicate.
    while not await pool.enqueue_job("job", number, _job_id=str(number)):
        if await Job(str(number), pool).status() != JobStatus.not_found:
            return


async def enqueue_once(pool: ArqRedis, number: int) -> None:
    await pool.enqueue_job("job", number, _job_id=str(number))


def send_until_input(send: Callable[[int], None]) -> None:
    """No job may be lost in planned steps, although only an error makes this send it again."""
    print("halfway")
    count = 0
    while not select.select([sys.stdin], [], [], 0.01)[0]:
        send(count)
        count += 1
    # Consume the line, or the last pause would end before the test lets it.
    sys.stdin.readline()
    missing = contract.wait_for_jobs(range(count), patience=30)
    assert not missing, f"dropped: {missing}"
    print(f"result {count} jobs done, none sent again")


def main() -> None:
    contract.print_versions("arq", "redis")
    with asyncio.Runner() as runner, contract.worker(__file__, "worker"):
        pool = runner.run(create_pool(SETTINGS))
        is_planned = "PLANNED_STEPS" in os.environ
        put = enqueue_once if is_planned else enqueue

        def send(number: int) -> None:
            contract.retry(RedisError, lambda: runner.run(put(pool, number)))

        if is_planned:
            send_until_input(send)
        else:
            contract.run_jobs(send)
    contract.pause("finished")


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        asyncio.run(work())
    else:
        main()
