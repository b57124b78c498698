#!/bin/sh
# Replays random requests against the policy. For real results, use a trace of your own: see ops/docs/use/eviction.md of Tenure.
set -eu
awk 'BEGIN { srand(1); for (i = 0; i < 20000; i++) print i / 100 "," int(exp(rand() * 8)) "," 100 + int(rand() * 900) }' >trace.csv
"${TENURE:-tenure}" plugin simulate hello.wasm --trace trace.csv
