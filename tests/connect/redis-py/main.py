"""Connects with redis-py. The argument is the directory where the Secret is mounted."""

import sys
from pathlib import Path

import redis

binding = Path(sys.argv[1])
uri = (binding / "uri").read_text()
tls = {"ssl_ca_certs": binding / "ca.crt"} if uri.startswith("rediss:") else {}

with redis.from_url(uri, **tls) as client:
    client.set("greeting:redis-py", "hello")
    print(client.get("greeting:redis-py").decode())
