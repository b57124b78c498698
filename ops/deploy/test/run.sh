#!/usr/bin/env bash
# Installs what the test of deployments needs, and runs each scenario in a sandbox of its own. `cargo xtask deploy-test` calls it.
#   run.sh DIST_FOLDER [SCENARIO...]
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")
cache=${XDG_CACHE_HOME:-~/.cache}/tenure-deploy

if [ "$(id -u)" != 0 ] || [ ! -d /sys/fs/cgroup/systemd ] || ! command -v micromamba >/dev/null; then
    echo "error: this test needs root, cgroup v1 and micromamba" >&2
    echo "hint: run it on a virtual machine with Debian 12, booted with systemd.unified_cgroup_hierarchy=0" >&2
    exit 1
fi
for program in systemd-nspawn mmdebstrap catatonit ip haproxy curl podman containerd conntrack redis-cli pg_ctlcluster; do
    if ! command -v "$program" >/dev/null; then
        apt-get update
        DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends systemd-container mmdebstrap catatonit iproute2 haproxy curl \
            podman crun netavark aardvark-dns containerd runc containernetworking-plugins iptables conntrack redis-tools postgresql
    fi
done

# The machines cannot download anything.
packages=systemd,systemd-sysv,dbus,procps,iproute2,ca-certificates,keepalived,libfaketime
if [ "$(cat "$cache/packages" 2>/dev/null)" != "$packages" ]; then
    rm -rf "$cache/root"
    mkdir -p "$cache"
    mmdebstrap --quiet --variant apt --include "$packages" bookworm "$cache/root" /etc/apt/sources.list.d/debian.sources
    echo "$packages" >"$cache/packages"
fi
[ -e "$cache/seaweedfs/bin/weed" ] || micromamba create --yes --quiet --prefix "$cache/seaweedfs" --channel conda-forge seaweedfs=4.18
# Later versions of Kubernetes need cgroup v2.
[ -e "$cache/kubernetes/bin/helm" ] || micromamba create --yes --quiet --prefix "$cache/kubernetes" --channel conda-forge \
    kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4 docker-compose=5.5.1
export PATH=$cache/kubernetes/bin:$PATH
"$here/../../tenure/tests/clients/install.sh"

target=${CARGO_TARGET_DIR:-$here/../../../target}
export DIST=$1 CACHE=$cache CLIENTS=$target/clients PYTHONDONTWRITEBYTECODE=1
shift
python=$CLIENTS/venv/bin/python
scenarios=${*:-$("$python" "$here/scenarios.py")}
[[ $scenarios != *upgrade_and_rollback* ]] || "$here/previous.sh" "$cache/previous"
failed=()
for scenario in $scenarios; do
    echo "== $scenario"
    "$here/sandbox.sh" "$python" -u "$here/scenarios.py" "$scenario" || failed+=("$scenario")
done
echo "deploy-test: ${#failed[@]} failed ${failed[*]} after $SECONDS s"
[ ${#failed[@]} = 0 ]
