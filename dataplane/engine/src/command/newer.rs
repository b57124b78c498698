//! Specs of commands that are newer than those of [`super::specs`], as Valkey 9.1 has them, or else Redis 8.
//! DIGEST is not `FAST` here, because it may read 512 MiB.

use super::{Access::*, Arity, Begin::*, Category, Find, Flags, Group, KeySpec, Spec};

spec_table! {
    BLMOVEM "blmovem" -6 [BLOCKING DENYOOM WRITE] [(ReadWrite "access" "delete"; At(1); range(0, 1, 0)) (ReadWrite "insert"; At(2); range(0, 1, 0))] [List] List "8.10.0" [],
    CLIENT_CAPA "client|capa" -3 [ALLOW_BUSY LOADING NOSCRIPT STALE] [] [Connection] Connection "8.0.0" [],
    CLUSTERSCAN "clusterscan" -2 [READONLY] [(Read "not_key"; At(1); range(0, 1, 0))] [Keyspace] Cluster "9.1.0" ["nondeterministic_output" "request_policy:special" "response_policy:special"],
    COMMANDLOG "commandlog" -2 [] [] [] Server "8.1.0" [],
    COMMANDLOG_GET "commandlog|get" 4 [ADMIN LOADING STALE] [] [] Server "8.1.0" ["request_policy:all_nodes" "nondeterministic_output"],
    COMMANDLOG_HELP "commandlog|help" 2 [LOADING STALE] [] [] Server "8.1.0" [],
    COMMANDLOG_LEN "commandlog|len" 3 [ADMIN LOADING STALE] [] [] Server "8.1.0" ["request_policy:all_nodes" "response_policy:agg_sum" "nondeterministic_output"],
    COMMANDLOG_RESET "commandlog|reset" 3 [ADMIN LOADING STALE] [] [] Server "8.1.0" ["request_policy:all_nodes" "response_policy:all_succeeded"],
    DELEX "delex" -2 [FAST WRITE] [(ReadWrite "delete" "variable_flags"; At(1); range(0, 1, 0))] [String] String "8.4.0" [],
    DELIFEQ "delifeq" 3 [FAST WRITE] [(Remove "delete"; At(1); range(0, 1, 0))] [String] String "9.0.0" [],
    DIGEST "digest" 2 [READONLY] [(Read "access"; At(1); range(0, 1, 0))] [String] String "8.4.0" [],
    HGETDEL "hgetdel" -5 [FAST WRITE] [(ReadWrite "access" "delete"; At(1); range(0, 1, 0))] [Hash] Hash "9.1.0" [],
    HGETEX "hgetex" -5 [FAST WRITE] [(ReadWrite "access" "update"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    HOTKEYS "hotkeys" -2 [] [] [] Server "8.6.0" [],
    HOTKEYS_GET "hotkeys|get" 2 [ADMIN NOSCRIPT] [] [] Server "8.6.0" ["nondeterministic_output" "request_policy:special" "response_policy:special"],
    HOTKEYS_HELP "hotkeys|help" 2 [LOADING STALE] [] [] Server "8.6.0" [],
    HOTKEYS_RESET "hotkeys|reset" 2 [ADMIN NOSCRIPT] [] [] Server "8.6.0" ["request_policy:special"],
    HOTKEYS_START "hotkeys|start" -2 [ADMIN NOSCRIPT] [] [] Server "8.6.0" ["request_policy:special"],
    HOTKEYS_STOP "hotkeys|stop" 2 [ADMIN NOSCRIPT] [] [] Server "8.6.0" ["request_policy:special"],
    HSETEX "hsetex" -6 [DENYOOM FAST WRITE] [(ReadWrite "insert"; At(1); range(0, 1, 0))] [Hash] Hash "9.0.0" [],
    INCREX "increx" -2 [DENYOOM FAST WRITE] [(ReadWrite "access" "update"; At(1); range(0, 1, 0))] [String] String "8.8.0" [],
    LMOVEM "lmovem" -5 [DENYOOM WRITE] [(ReadWrite "access" "delete"; At(1); range(0, 1, 0)) (ReadWrite "insert"; At(2); range(0, 1, 0))] [List] List "8.10.0" [],
    MSETEX "msetex" -4 [DENYOOM MOVABLEKEYS WRITE] [(Overwrite "update"; At(1); counted(0, 1, 2))] [String] String "9.1.0" ["request_policy:multi_shard" "response_policy:all_succeeded"],
    SCRIPT_SHOW "script|show" 3 [NOSCRIPT] [] [Scripting] Scripting "8.0.0" [],
    SDIFFCARD "sdiffcard" -3 [MOVABLEKEYS READONLY] [(Read "access"; At(1); counted(0, 1, 1))] [Set] Set "8.10.0" [],
    SUNIONCARD "sunioncard" -3 [MOVABLEKEYS READONLY] [(Read "access"; At(1); counted(0, 1, 1))] [Set] Set "8.10.0" [],
    XACKDEL "xackdel" -6 [FAST WRITE] [(ReadWrite "update" "delete"; At(1); range(0, 1, 0))] [Stream] Stream "8.2.0" [],
    XDELEX "xdelex" -5 [FAST WRITE] [(ReadWrite "delete"; At(1); range(0, 1, 0))] [Stream] Stream "8.2.0" [],
}
