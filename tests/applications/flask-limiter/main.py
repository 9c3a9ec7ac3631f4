"""A Flask site with a rate limit. Threads compete for the limit with each strategy."""

import time
from concurrent.futures import ThreadPoolExecutor

from flask import Flask
from flask_limiter import Limiter
from redis.backoff import ExponentialBackoff
from redis.retry import Retry

import contract

STRATEGIES = ["fixed-window", "moving-window", "sliding-window-counter"]
LIMIT = 300
THREADS_PER_SITE = 2


def make_site(strategy: str) -> Flask:
    site = Flask(strategy)
    site.testing = True
    site.config["limiter"] = Limiter(
        lambda: strategy, app=site, default_limits=[f"{LIMIT} per day"], strategy=strategy,
        storage_uri=contract.URL,
        storage_options={"socket_connect_timeout": 2, "socket_timeout": 10,
                         "retry": Retry(ExponentialBackoff(cap=1, base=0.1), 10)},
    )
    site.add_url_rule("/", "home", lambda: "hello")
    return site


def count_admitted(site: Flask, requests: int) -> int:
    statuses = []
    for _ in range(requests):
        statuses.append(site.test_client().get("/").status_code)
        time.sleep(0.015)
    assert set(statuses) <= {200, 429}, statuses
    return statuses.count(200)


def compete(site: Flask, requests: int) -> int:
    with ThreadPoolExecutor(THREADS_PER_SITE) as pool:
        return sum(pool.map(lambda _: count_admitted(site, requests), range(THREADS_PER_SITE)))


def main() -> None:
    contract.print_versions("flask-limiter", "limits", "redis")
    sites = [make_site(strategy) for strategy in STRATEGIES]
    before = [compete(site, 10) for site in sites]
    contract.pause("halfway")
    with ThreadPoolExecutor(len(sites)) as pool:
        after = pool.map(lambda site: compete(site, 200), sites)
    admitted = [sum(pair) for pair in zip(before, after)]
    # A retry may count a request twice. No request is admitted without being counted.
    assert all(LIMIT - THREADS_PER_SITE <= count <= LIMIT for count in admitted), admitted
    contract.pause("finished")
    print(f"result limits of {LIMIT} admitted {admitted}")


if __name__ == "__main__":
    main()
