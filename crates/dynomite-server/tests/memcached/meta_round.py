"""One round of a meta-memcache client. The arguments are a node's address and the round's number."""

import sys

from meta_memcache import CacheClient, Key, LeasePolicy, ServerAddress, SetMode
from meta_memcache import connection_pool_factory_builder

host, port = sys.argv[1].split(":")
number = int(sys.argv[2])
cache = CacheClient.cache_client_from_servers(
    [ServerAddress(host=host, port=int(port))],
    connection_pool_factory_builder(connection_timeout=60, recv_timeout=60),
)

# The client sends all but the first key in base64.
keys = [Key(name) for name in ["plain", "with a blank", "clé", "long" * 100]]
assert cache.multi_get(keys) == {key: [key.key, number - 1] if number else None for key in keys}
for key in keys:
    assert cache.set(key, "quiet", ttl=900, no_reply=True)
    value, cas = cache.get_cas(key)
    assert value == "quiet"
    assert cache.set(key, [key.key, number], ttl=900, cas_token=cas)
    assert not cache.set(key, "late", ttl=900, cas_token=cas)
    assert not cache.set(key, "second", ttl=900, set_mode=SetMode.ADD)
    assert cache.touch(key, ttl=9000)

assert cache.delta_initialize_and_get("rounds", 1, initial_value=0, initial_ttl=9000) == number

assert cache.get_or_lease("leased", LeasePolicy()) is None
assert cache.set("leased", b"x" * 100_000, ttl=900)
assert cache.get_or_lease("leased", LeasePolicy()) == b"x" * 100_000
assert cache.delete("leased")
assert cache.get("leased") is None
