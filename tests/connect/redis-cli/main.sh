#!/usr/bin/env bash
# Connects with redis-cli. The argument is the directory where the Secret is mounted.
set -euo pipefail

binding=$1
uri=$(<"$binding/uri")
options=(-u "$uri" --no-auth-warning)
if [[ $uri == rediss:* ]]; then
    # redis-cli checks who signed the certificate. It has no check of the host name.
    options+=(--cacert "$binding/ca.crt")
fi

redis-cli "${options[@]}" -e SET greeting:redis-cli hello >/dev/null
redis-cli "${options[@]}" -e GET greeting:redis-cli
