//! Specs of commands that are newer than those of [`super::specs`], as Valkey 9.1 has them.

use super::{Access::*, Arity, Begin::*, Category, Find, Flags, Group, KeySpec, Spec};

spec_table! {
    CLIENT_NO_TOUCH "client|no-touch" 3 [LOADING NOSCRIPT STALE] [] [Connection] Connection "7.2.0" [],
    CLIENT_SETINFO "client|setinfo" 4 [LOADING NOSCRIPT STALE] [] [Connection] Connection "7.2.0" ["request_policy:all_nodes" "response_policy:all_succeeded"],
    CLUSTER_MYSHARDID "cluster|myshardid" 2 [LOADING STALE] [] [] Cluster "7.2.0" ["nondeterministic_output"],
    DELIFEQ "delifeq" 3 [FAST WRITE] [(Remove "delete"; At(1); range(0, 1, 0))] [String] String "9.0.0" [],
    HEXPIRE "hexpire" -6 [FAST WRITE] [(ReadWrite "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HEXPIREAT "hexpireat" -6 [FAST WRITE] [(ReadWrite "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HEXPIRETIME "hexpiretime" -5 [FAST READONLY] [(Read "access"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HGETDEL "hgetdel" -5 [FAST WRITE] [(ReadWrite "access" "delete"; At(1); range(0, 1, 0))] [Hash] Hash "9.1.0" [],
    HGETEX "hgetex" -5 [FAST WRITE] [(ReadWrite "access" "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HPERSIST "hpersist" -5 [FAST WRITE] [(ReadWrite "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HPEXPIRE "hpexpire" -6 [FAST WRITE] [(ReadWrite "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HPEXPIREAT "hpexpireat" -6 [FAST WRITE] [(ReadWrite "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HPEXPIRETIME "hpexpiretime" -5 [FAST READONLY] [(Read "access"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HPTTL "hpttl" -5 [FAST READONLY] [(Read "access"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HSETEX "hsetex" -6 [DENYOOM FAST WRITE] [(ReadWrite "insert"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HTTL "httl" -5 [FAST READONLY] [(Read "access"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    SCRIPT_SHOW "script|show" 3 [NOSCRIPT] [] [Scripting] Scripting "8.0.0" [],
    WAITAOF "waitaof" 4 [BLOCKING] [] [Connection] Generic "7.2.0" ["request_policy:all_shards" "response_policy:agg_min"],
}
