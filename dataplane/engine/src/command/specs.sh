#!/bin/sh
# Writes specs.rs from the replies of redis-server to COMMAND and COMMAND DOCS.
# Needs redis-server 7.4.7, redis-cli and jq. Usage: specs.sh PORT > specs.rs, with a free port.
set -eu
port=$1
redis-server --port "$port" --save '' --appendonly no --daemonize no --logfile /dev/null &
server=$!
trap 'kill "$server"' EXIT
until redis-cli -p "$port" ping >/dev/null 2>&1; do sleep 0.1; done

cat <<'HEAD'
//! Specs of all commands of redis-server 7.4.7, written by specs.sh.
//! Each row: name, number of arguments (negative: at least), flags, keys, categories that don't follow from the flags, group, version that first had it,
//! tips for clients.

use super::{Access::*, Arity, Begin::*, Category, Find, Flags, Group, KeySpec, Spec};

spec_table! {
HEAD
{
    redis-cli -3 --json -p "$port" command
    redis-cli -3 --json -p "$port" command docs
} | jq -rs '
    def camel: {"sortedset": "SortedSet", "sorted-set": "SortedSet", "hyperloglog": "HyperLogLog", "pubsub": "PubSub"}[.]
        // (.[:1] | ascii_upcase) + .[1:];
    # Flags that have no meaning here.
    def flags: map(select(IN("no_async_loading", "may_replicate", "no_mandatory_keys", "protected", "asking") | not));
    # Valkey lets hash fields get an expiry while the memory is full, as keys can.
    def own_flags: if .[0] | test("^hp?expire") then .[2] - ["denyoom"] else .[2] end;
    def begin: if .type == "index" then "At(\(.spec.index))"
        elif .type == "keyword" then "Keyword(\"\(.spec.keyword)\", \(.spec.startfrom))" else "Unknown" end;
    def find: if .type == "range" then "range(\(.spec.lastkey), \(.spec.keystep), \(.spec.limit))"
        elif .type == "keynum" then "counted(\(.spec.keynumidx), \(.spec.firstkey), \(.spec.keystep))" else "range(0, 1, 0)" end;
    def access: if index("RW") then "ReadWrite" elif index("OW") then "Overwrite" elif index("RM") then "Remove" else "Read" end;
    def key: "(\(.flags | access) \(.flags - ["RO", "RW", "OW", "RM"] | sort | map(tojson) | join(" ")); \(.begin_search | begin); \(.find_keys | find))";
    def follow($flags): ["read", "write", "fast", "slow"]
        + (if $flags | index("admin") then ["admin", "dangerous"] else [] end)
        + ($flags - ($flags - ["blocking", "pubsub"]));
    def line($docs): [
        (.[0] | ascii_upcase | gsub("[|-]"; "_")), (.[0] | tojson), .[1],
        "[\(own_flags | sort | flags | map(ascii_upcase) | join(" "))]",
        "[\(.[8] | map(key) | join(" "))]",
        "[\((.[6] | map(.[1:])) - follow(.[2]) | sort | map(camel) | join(" "))]",
        ($docs.group | camel), ($docs.since | tojson), "[\(.[7] | sort | map(tojson) | join(" "))],"
    ] | map(tostring) | "    " + join(" ");
    .[1] as $docs
    | .[0][]
    | . as $command
    | (. | line($docs[$command[0]])),
      ($command[9][] | line($docs[$command[0]].subcommands[.[0]]))
' | LC_ALL=C sort
echo "}"
