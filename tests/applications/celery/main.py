"""Celery with the ring as its broker and result backend."""

import time

import redis
from celery import Celery, chord
from kombu.exceptions import OperationalError
from kombu.transport.redis import Channel, QoS

import contract

# A waiting worker has no socket timeout. Only the health check notices a silent node.
TIMEOUTS = {"socket_connect_timeout": 2, "socket_timeout": 10, "health_check_interval": 5}
PREFIX = {"global_keyprefix": "{celery}"} if contract.NEEDS_TAGS else {}


class RetriedAcks(QoS):
    """kombu counts a job whose acknowledgement failed against the prefetch limit for ever.

    After as many failures as the limit, the worker runs on and fetches nothing.
    """

    def ack(self, delivery_tag: str) -> None:
        send_ack = super().ack
        contract.retry(redis.ConnectionError, lambda: send_ack(delivery_tag))


Channel.QoS = RetriedAcks

app = Celery("main", broker=contract.URL, backend=contract.URL)
app.conf.update(
    broker_transport_options=TIMEOUTS | PREFIX,
    task_acks_late=True,
    worker_prefetch_multiplier=1,
    redis_socket_connect_timeout=2,
    redis_socket_timeout=10,
    result_backend_transport_options=PREFIX,
    result_backend_always_retry=True,
    result_backend_max_retries=10,
)


@app.task(name="work", ignore_result=True)
def work(number: int) -> None:
    contract.do_once(number)


@app.task(name="add")
def add(numbers: list[int]) -> int:
    return sum(numbers)


def send(number: int) -> object:
    # Celery's own retries end if the next connection fails too. If that connection breaks while
    # kombu declares the queue, kombu publishes on the closed channel and raises AttributeError.
    for _ in range(10):
        try:
            return work.delay(number)
        except (OperationalError, AttributeError):
            time.sleep(0.5)
    return work.delay(number)


def main() -> None:
    contract.print_versions("celery", "redis")
    options = ["--concurrency=2", "--without-mingle", "--loglevel=warning"]
    with contract.worker("-m", "celery", "-q", "-A", "main", "worker", *options):
        contract.run_jobs(send)
        assert chord(add.s([n, n]) for n in range(10))(add.s()).get(timeout=30) == 90
        assert app.control.ping(timeout=10, limit=1), "the worker does not answer"
    contract.pause("finished")


if __name__ == "__main__":
    main()
