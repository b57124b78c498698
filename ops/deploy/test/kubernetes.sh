#!/usr/bin/env bash
# Starts a real Kubernetes with three nodes in three zones, and returns when it is ready. Runs in sandbox.sh, which ends it.
#   IMAGES="a.tar b.tar" kubernetes.sh
#   kubernetes.sh --node N      boots a node that was lost
# The sandbox gets the DNS of the cluster, and routes to its pods and Services. The storage class has local volumes. All namespaces enforce
# the Pod Security Standard `restricted`.
set -Eeuo pipefail
self=$(readlink -f "$0")
NODES=3 pki=$WORK/etc/pki
trap 'tail -n 5 "$WORK"/*.log "$WORK"/node*/*.log >&2' ERR

wait_for() {
    for _ in $(seq 240); do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
    echo "timed out: $*" >&2
    return 1
}

# A node has its own network, mounts and process ids, so one signal ends all its pods.
if [ "${1:-}" = --node ]; then
    echo $$ >"$WORK/node$2/pid"
    ip link set "node$2" up
    exec nsenter --net="/run/netns/node$2" unshare --mount --uts --pid --kill-child --mount-proc \
        catatonit -- "$self" --in-node "$2"
elif [ "${1:-}" = --in-node ]; then
    node=node$2 dir=$WORK/node$2
    hostname "$node"
    mount -t tmpfs tmpfs /run
    mount --bind "$dir/lib" /var/lib
    mount --bind "$dir/log" /var/log
    mount --make-rshared /
    # The kubelet would change these for the whole machine. It gets files instead.
    for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops \
        kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
        [ -e "/proc/sys/$setting" ] || continue
        cat "/proc/sys/$setting" >"/run/${setting##*/}"
        mount --bind "/run/${setting##*/}" "/proc/sys/$setting"
    done
    for hierarchy in /sys/fs/cgroup/*; do mkdir -p "$hierarchy/$node"; done
    for file in cpus mems; do
        cat "/sys/fs/cgroup/cpuset/cpuset.$file" >"/sys/fs/cgroup/cpuset/$node/cpuset.$file"
    done
    containerd --config "$dir/containerd.toml" >>"$dir/containerd.log" 2>&1 &
    wait_for ctr version
    for image in $IMAGES; do ctr -n k8s.io images import "$image" >/dev/null; done
    kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 \
        --oom-score-adj 0 >>"$dir/proxy.log" 2>&1 &
    exec kubelet --config "$dir/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.200.0.1$2" \
        --node-labels "topology.kubernetes.io/zone=zone$2" >>"$dir/kubelet.log" 2>&1
fi

ip link add cluster type bridge
ip address add 10.200.0.1/24 dev cluster
ip link set cluster up
cat >"$WORK/kubeadm.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.200.0.1}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
certificatesDir: $pki
kubernetesVersion: $(kubeadm version -o short)
encryptionAlgorithm: ECDSA-P256
END
kubeadm init phase certs all --config "$WORK/kubeadm.yaml" >"$WORK/kubeadm.log" 2>&1
kubeadm init phase kubeconfig super-admin --config "$WORK/kubeadm.yaml" --kubeconfig-dir "$WORK/etc" \
    >>"$WORK/kubeadm.log" 2>&1

cat >"$WORK/admission.yaml" <<END
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration: {apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: restricted}}
END
etcd --data-dir /run/etcd >"$WORK/etcd.log" 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.200.0.1 \
    --service-cluster-ip-range 10.96.0.0/16 --authorization-mode RBAC --client-ca-file "$pki/ca.crt" \
    --tls-cert-file "$pki/apiserver.crt" --tls-private-key-file "$pki/apiserver.key" \
    --kubelet-client-certificate "$pki/apiserver-kubelet-client.crt" \
    --kubelet-client-key "$pki/apiserver-kubelet-client.key" --kubelet-preferred-address-types InternalIP \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file "$pki/sa.pub" \
    --service-account-signing-key-file "$pki/sa.key" --admission-control-config-file "$WORK/admission.yaml" \
    --enable-admission-plugins OwnerReferencesPermissionEnforcement >"$WORK/apiserver.log" 2>&1 &
wait_for kubectl get --raw /readyz
kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --root-ca-file "$pki/ca.crt" \
    --service-account-private-key-file "$pki/sa.key" >"$WORK/controllers.log" 2>&1 &
kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false >"$WORK/scheduler.log" 2>&1 &
# With the cache that most clusters have.
printf '.:53 {\n kubernetes cluster.local {\n  kubeconfig %s %s\n  ttl 30\n }\n cache 30\n}\n' \
    "$KUBECONFIG" "$(kubectl config current-context)" >"$WORK/Corefile"
coredns -conf "$WORK/Corefile" >"$WORK/coredns.log" 2>&1 &

kubectl apply -f - >/dev/null <<END
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
 volumeBindingMode: WaitForFirstConsumer,
 metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}
END
for n in $(seq "$NODES"); do
    dir=$WORK/node$n
    mkdir -p "$dir"/{lib/volume{1..9},log,cni}
    ip netns add "node$n"
    ip link add "node$n" type veth peer name eth0 netns "node$n"
    ip link set "node$n" master cluster up
    ip -n "node$n" address add "10.200.0.1$n/24" dev eth0
    ip -n "node$n" link set lo up
    ip -n "node$n" link set eth0 up
    ip -n "node$n" route add default via 10.200.0.1
    ip route add "10.244.$n.0/24" via "10.200.0.1$n"
    for other in $(seq "$NODES"); do
        [ "$other" = "$n" ] || ip -n "node$n" route add "10.244.$other.0/24" via "10.200.0.1$other"
    done
    cat >"$dir/cni/10-pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.$n.0/24"}}]}
END
    # Root has no CAP_SYS_RESOURCE here, so nothing asks for a lower OOM score or more open files.
    cat >"$dir/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$dir/cni" }
END
    cat >"$dir/kubelet.yaml" <<END
---
{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, cgroupRoot: /node$n,
 oomScoreAdj: 0, maxOpenFiles: $(ulimit -Hn), failSwapOn: false, failCgroupV1: false, resolvConf: "",
 clusterDNS: [10.200.0.1], clusterDomain: cluster.local, imageGCHighThresholdPercent: 100,
 evictionHard: {memory.available: 100Mi}, authentication: {x509: {clientCAFile: "$pki/ca.crt"}},
 authorization: {mode: AlwaysAllow}}
END
    for volume in {1..9}; do
        cat <<END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: node$n-$volume}, spec: {storageClassName: local,
 capacity: {storage: 100Gi}, accessModes: [ReadWriteOnce], local: {path: /var/lib/volume$volume},
 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions:
  [{key: kubernetes.io/hostname, operator: In, values: [node$n]}]}]}}}}
END
    done | kubectl apply -f - >/dev/null
    "$self" --node "$n" >>"$dir/node.log" 2>&1 &
done
ip route add 10.96.0.0/16 via 10.200.0.11
echo "nameserver 10.200.0.1" >"$WORK/resolv.conf"
mount --bind "$WORK/resolv.conf" /etc/resolv.conf
for n in $(seq "$NODES"); do wait_for kubectl wait --for condition=Ready "node/node$n"; done
wait_for kubectl get serviceaccount default
