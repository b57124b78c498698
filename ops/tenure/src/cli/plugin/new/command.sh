#!/bin/sh
# Starts a separate platform, and runs the command with a Redis client.
set -eu
tenure=${TENURE:-tenure}
folder=$(mktemp -d)
"$tenure" dev --data-dir "$folder/data" --base-port "${PORT:-17400}" --log-nodes 1 --data-nodes 1 --replicas 0 >"$folder/output" 2>&1 &
dev=$!
trap 'kill $dev; wait $dev || true; rm -r "$folder"' EXIT
until grep -qx ready "$folder/output"; do
    kill -0 $dev || { cat "$folder/output"; exit 1; }
    sleep 0.2
done
eval "$(grep 'export TENURE_' "$folder/output")"
TENURE_PASSWORD=$(sed -n 's/.*"password": *"\([^"]*\)".*/\1/p' "$folder/data/dev.json")
export TENURE_PASSWORD

"$tenure" plugin push hello.wasm
"$tenure" plugin attach demo hello --wait
for visits in 1 2 3; do
    answer=$("$tenure" cluster connect demo -- HELLO.VISIT key)
    [ "$answer" = "$visits" ] || { echo "HELLO.VISIT replied $answer, not $visits"; exit 1; }
done
echo "HELLO.VISIT works"
