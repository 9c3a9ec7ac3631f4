"""Django Channels. Its scripts do not declare their keys, so with several nodes it needs database 1."""

import asyncio
import sys

from channels_redis.core import RedisChannelLayer
from redis import RedisError

import contract


def connect() -> RedisChannelLayer:
    address = f"redis://{contract.HOST}:{contract.PORT}/{contract.WHOLE_DATABASE}"
    host = {"address": address, "socket_connect_timeout": 2, "socket_timeout": 15}
    return RedisChannelLayer([host], capacity=contract.JOBS)


def main(runner: asyncio.Runner) -> None:
    layer = connect()
    while sys.argv[1:] == ["worker"]:
        contract.do_once(contract.retry(RedisError, lambda: runner.run(layer.receive("jobs")))["number"])

    def send(number: int) -> None:
        contract.retry(RedisError, lambda: runner.run(layer.group_send("workers", {"number": number})))

    contract.print_versions("channels", "channels-redis", "redis")
    runner.run(layer.group_add("workers", "jobs"))
    with contract.worker(__file__, "worker"):
        contract.run_jobs(send)
    contract.pause("finished")


if __name__ == "__main__":
    main(asyncio.Runner())
