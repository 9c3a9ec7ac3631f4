"""A Django site with sessions, on Django's own Redis cache and on django-redis."""

import os

import django
from django.conf import settings
from django.core.cache import caches
from django.http import HttpRequest, HttpResponse
from django.test import Client
from django.urls import path
from redis.backoff import ExponentialBackoff
from redis.retry import Retry

import contract
import partition

FOLLOWING_HOST = os.environ.get("FOLLOWING_HOST")
URL = f"redis://{FOLLOWING_HOST}:{os.environ['RING_PORT']}" if FOLLOWING_HOST else contract.URL
CONNECTION = {"socket_connect_timeout": 2, "socket_timeout": 10,
              "retry": Retry(ExponentialBackoff(cap=1, base=0.1), 10)}

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": URL,
            "KEY_PREFIX": "own",
            "OPTIONS": CONNECTION,
        },
        "django-redis": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": URL,
            # A hash tag puts the whole cache on one node, where its transactions work.
            "KEY_PREFIX": "{other}" if contract.NEEDS_TAGS else "other",
            "OPTIONS": {"CONNECTION_POOL_KWARGS": CONNECTION},
        },
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["testserver"],
    SECRET_KEY="only for this test",
)


def visit(request: HttpRequest) -> HttpResponse:
    request.session["visits"] = request.session.get("visits", 0) + 1
    return HttpResponse(str(request.session["visits"]))


urlpatterns = [path("", visit)]
PAGES = {f"page:{number}": number for number in range(100)}


def browse(visits: dict[Client, int], seconds: float) -> None:
    browsers = list(visits)
    for number in contract.rounds(seconds):
        browser = browsers[number % len(browsers)]
        visits[browser] += 1
        assert int(browser.get("/").content) == visits[browser], "a session is stale or lost"
        for cache in caches.all():
            cache.set(f"latest:{number % 10}", number)
            assert cache.get(f"latest:{number % 10}") == number, "a cached value is stale or lost"


def fill(name: str) -> None:
    if contract.NEEDS_TAGS and name == "default":
        # `set_many` is a transaction, and the keys of this cache are on several nodes.
        for key, value in PAGES.items():
            caches[name].set(key, value)
    else:
        caches[name].set_many(PAGES)
    assert caches[name].get_many(PAGES) == PAGES


def main() -> None:
    contract.print_versions("django", "django-redis", "redis")
    django.setup()
    if FOLLOWING_HOST:
        partition.check()
        return
    visits = {Client(): 0 for _ in range(10)}
    browse(visits, seconds=0)
    contract.pause("halfway")
    browse(visits, seconds=5)
    fill("django-redis")
    assert caches["django-redis"].delete_pattern("page:*") == len(PAGES)
    contract.pause("finished")
    for name in caches:
        fill(name)
        caches[name].clear()
        assert not caches[name].get_many(PAGES), f"clear() of {name} left keys"
    print(f"result {sum(visits.values())} requests kept their sessions; clear() cleared all")


if __name__ == "__main__":
    main()
