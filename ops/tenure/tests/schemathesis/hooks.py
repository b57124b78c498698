"""Responses that schemathesis reports although they are right, because OpenAPI cannot describe their cause."""

import schemathesis

# Refusals that depend on the state of the platform. Each must still be in the document, with the right shape.
BY_STATE = {
    "too-many-requests",  # also in place of a 401, after ten failed logins
    "precondition-failed",
    "idempotency-key-reused",
    "unfit",  # random bytes are no WebAssembly
    "login-refused",  # a random password for the commands of the console
    "no-reply",
    "no-capacity",  # 507
    "no-room-to-move",  # 507
    "cluster-unreachable",  # 503, after other requests have revoked or restarted its nodes
    "log-unavailable",  # 503, the same for the log
    "not-applied",  # 503, the same for a change of users
}

# Rules that compare a value with another one or with the state, that count bytes, or that have a grammar: the field, and a part of the rule.
RELATIONS = [
    ("page_token", "the unchanged next_page_token"),
    ("cluster", "needs its tenant"),
    ("/name", "the name in the path"),
    ("/password", "rotate and replace"),
    ("/password", "16 to 128 printable"),  # absent, although the action needs it
    ("/password", "another one than"),
    ("/own_port", ""),  # depends on the ports of the platform
    ("/reader", ""),  # depends on the mode, the name and the ports
    ("/eviction_policy", "plugin"),
    ("/restore/lsns", "the newest record"),
    ("retain_seconds", "only with a final snapshot"),
    ("/mode", "a standalone cluster has one shard"),
    ("/request_bytes_max", "for a shard with"),
    ("/tags", "up to 255 bytes"),
    ("/restore", "either cluster or rdb_file"),
    ("/restore/at", "only with cluster"),
    ("/restore/at", "since 1970"),
    ("/restore/at", "must not be in the future"),
    ("/restore/at", "can be restored to any time from"),
    ("/shards", "as the cluster"),
    ("/shards", "cannot be changed"),
    ("/tls", "cannot be changed"),
    ("/memory_bytes", "as the cluster"),
    ("/restore/lsns", "only with cluster"),
    ("/restore/lsns", "the LSN of each shard"),
    ("/restore/lsns", "either at or lsns"),
    ("/restore/plugins", "only with cluster"),
    ("/memory_bytes_max", "at least the memory that a shard begins with"),
    ("/name", "1 to 256 bytes"),
    ("/rules", ""),  # the grammar of ACL SETUSER
    ("/add_rules", ""),
    ("/expires_at", "a time in"),
    ("from", "a time"),
    ("to", "a time"),
    ("/authorities_pem", "certificates of authorities in PEM format"),
    ("/authorities_pem", "only for a cluster with TLS"),
    ("/commands", "lists of words"),
    ("/commands", "can wait"),
    ("Idempotency-Key", "not for commands"),
]

# Checks that only look at the status.
BY_STATUS = ("ServerError", "RejectedPositiveData", "MissingHeaderNotRejected")


@schemathesis.hook
def filter_failure(context, failure, case, response):
    kind = type(failure).__name__
    if kind == "IgnoredAuth":
        # The response is that of the request with the key, not that of the probe without one.
        return "429 Too Many Requests" not in failure.message
    if kind == "EnsureResourceAvailability":
        # Schemathesis guesses which field names a resource. Paths have the names of tenants and clusters, not their ids.
        return not case.formatted_path.rsplit("/", 1)[-1].startswith(("ten_", "clu_"))
    if kind in ("AcceptedNegativeData", "RejectedPositiveData") and response.status_code == 413:
        # No schema can limit the size of a body.
        return False
    if kind == "AcceptedNegativeData" and response.status_code == 412:
        # If-Match is checked before the body.
        return False
    if kind == "UseAfterFree":
        # A removal answers 202, and the node is there until its operation ends.
        return not case.formatted_path.startswith("/v1/admin/nodes/")
    if kind not in BY_STATUS or response.headers.get("content-type") != ["application/problem+json"]:
        return True
    problem = response.json()
    if case.method == "DELETE" and case.formatted_path.endswith("/users/default"):
        return problem["code"] != "invalid"
    if any(part in problem["detail"] for part in ("the user accepts any password", "name the ports by")):
        return False
    errors = problem.get("errors", [])
    return not (problem["code"] in BY_STATE or (errors and all(map(is_relation, errors))))


def is_relation(error):
    return any(error["field"] == field and part in error["rule"] for field, part in RELATIONS)


@schemathesis.serializer("application/wasm")
def module(context, value):
    return value if isinstance(value, bytes) else getattr(value, "data", None) or str(value).encode(errors="replace")
