#!/usr/bin/env bash
# Installs the client libraries that the tests use into `target/clients`. Needs python3 with venv, node and npm.
set -euo pipefail
cd "$(dirname "$0")"
to=$(realpath -m "${CARGO_TARGET_DIR:-../../../../target}")/clients
if cat requirements.txt redis-py-versions.txt package-lock.json | cmp --silent - "$to/installed"; then
    exit
fi
rm -rf "$to"
mkdir -p "$to"
python3 -m venv "$to/venv"
"$to/venv/bin/pip" install --quiet --no-compile --disable-pip-version-check -r requirements.txt
# One release of each minor version that gets MOVING.
while read -r version; do
    "$to/venv/bin/pip" install --quiet --no-compile --disable-pip-version-check --target "$to/redis-py-$version" "redis==$version"
done <redis-py-versions.txt
cp package.json package-lock.json "$to"
npm ci --prefix "$to" --silent --no-audit --no-fund
# Written last, so that an interrupted installation is repeated.
cat requirements.txt redis-py-versions.txt package-lock.json >"$to/installed"
