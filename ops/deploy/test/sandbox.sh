#!/usr/bin/env bash
# Runs a command with its own network, mounts, process ids and cgroups, and removes them all when it ends.
# The network has only loopback, so nothing can leave it. The cgroups are children of the caller's,
# so the caller's limits still hold. $WORK is an empty folder. Needs root and cgroup v1.
#   sandbox.sh COMMAND [ARGUMENT...]
set -euo pipefail

if [ "${1:-}" = --inside ]; then
    shift
    ip link set lo up
    mount -t sysfs sysfs /sys
    mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
    for controller in $CONTROLLERS; do
        mkdir "/sys/fs/cgroup/${controller#name=}"
        options=$controller
        [ "$controller" != name=systemd ] || options=none,name=systemd
        mount -t cgroup -o "$options" cgroup "/sys/fs/cgroup/${controller#name=}"
    done
    mount -t tmpfs -o mode=755 tmpfs /run
    mkdir -p /run/lock "$WORK/var-lib" "$WORK/var-log"
    mount --bind "$WORK/var-lib" /var/lib
    mount --bind "$WORK/var-log" /var/log
    mount --make-rshared /
    exec "$@"
fi

WORK=$(mktemp -d -p /var/tmp)
CONTROLLERS=
groups=()
while IFS=: read -r _ controller path; do
    [ -n "$controller" ] || continue
    parent=/sys/fs/cgroup/${controller#name=}${path%/}
    mkdir "$parent/sandbox-$$"
    groups+=("$parent/sandbox-$$")
    CONTROLLERS+=" $controller"
    if [ "$controller" = cpuset ]; then
        cat "$parent/cpuset.cpus" >"$parent/sandbox-$$/cpuset.cpus"
        cat "$parent/cpuset.mems" >"$parent/sandbox-$$/cpuset.mems"
    fi
done </proc/self/cgroup
export WORK CONTROLLERS

clean_up() {
    kill -KILL "$child" 2>/dev/null || true
    for group in "${groups[@]}"; do
        for _ in $(seq 50); do
            find "$group" -depth -type d -delete 2>/dev/null && break
            sleep 0.2
        done
    done
    rm -rf --one-file-system "$WORK"
}
trap clean_up EXIT
trap 'exit 1' INT TERM

(
    for group in "${groups[@]}"; do echo "$BASHPID" >"$group/cgroup.procs"; done
    exec unshare --net --mount --uts --ipc --cgroup --pid --kill-child --mount-proc \
        catatonit -- bash "$0" --inside "$@"
) &
child=$!
wait "$child"
