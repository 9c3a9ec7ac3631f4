"""What the site can do in a datacenter that writes locally, while its home is out of reach."""

from collections.abc import Callable

from django.core.cache import caches
from django.test import Client

import contract


def needs_home(call: Callable, *arguments: object) -> None:
    try:
        call(*arguments)
    except Exception as error:
        assert "home datacenter" in str(error), error
    else:
        raise AssertionError(f"{call.__name__} worked without the home")


def check() -> None:
    browser = Client()
    browser.get("/")
    for cache in caches.all():
        cache.set("old", 1)
    contract.pause("halfway")

    assert browser.get("/").content == b"2"
    needs_home(Client().get, "/")
    for cache in caches.all():
        for key in ("new", "a", "b"):
            cache.set(key, 1)
        assert cache.incr("new", 2) == 3 and cache.decr("new") == 2
        assert cache.touch("new", 900) and cache.delete("a")
        cache.delete_many(["b"])
        assert cache.get_many(["old", "new", "a", "b"]) == {"old": 1, "new": 2}
        assert cache.get_or_set("old", 2) == 1
        needs_home(cache.get_or_set, "missing", 1)
        needs_home(cache.add, "missing", 1)
        needs_home(cache.set_many, {"missing": 1})
        needs_home(cache.clear)
    other = caches["django-redis"]
    assert other.keys("*") == ["old"]
    assert other.delete_pattern("new*") == 0
    needs_home(other.delete_pattern, "old*")
    needs_home(other.lock("lock").acquire)
    contract.pause("finished")

    assert all(cache.get("new") == 2 for cache in caches.all())
    print("result both caches act as the manual says")
