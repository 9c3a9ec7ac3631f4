"""arq. Its transactions have keys with fixed prefixes, so with several nodes it needs database 1."""

import asyncio
import sys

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
    # The id keeps a retry from enqueueing the job twice. A change of the leader fails the watch on
    # that id, which arq takes for a duplicate.
    while not await pool.enqueue_job("job", number, _job_id=str(number)):
        if await Job(str(number), pool).status() != JobStatus.not_found:
            return


def main() -> None:
    contract.print_versions("arq", "redis")
    with asyncio.Runner() as runner, contract.worker(__file__, "worker"):
        pool = runner.run(create_pool(SETTINGS))

        def send(number: int) -> None:
            contract.retry(RedisError, lambda: runner.run(enqueue(pool, number)))

        contract.run_jobs(send)
    contract.pause("finished")


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        asyncio.run(work())
    else:
        main()
