"""Scenarios with containers: compose on Podman, and the chart in a real Kubernetes."""

import base64
import json
import os
import re
import socket
import ssl
import subprocess
from pathlib import Path

import redis

from load import Load
from machines import DIST, DOCS, PUT, S3, WORK, block, has, say, sh, start, until
from takeover import take_over

HERE = Path(__file__).parent

# Time without a write that a planned step may cause, in seconds.
PLANNED_GAP_MAX = 2


def attempt(script):
    """Returns the exit code and all output of a script, which runs in a folder with the files of the distribution."""
    tenure = block("start/kubernetes.md", "Install", index=1).splitlines()[0]
    options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "timeout": 1000}
    done = subprocess.run(["bash", "-ec", f"{tenure}\n{script}"], cwd=WORK / "user", **options)
    return done.returncode, done.stdout


def run(script, *expected):
    code, output = attempt(script)
    assert code == 0 and has(output, *expected), f"$ {script}\n{output}exit code {code}, expected {expected}"
    return output


def refuses(script, *expected):
    code, output = attempt(script)
    assert code != 0 and has(output, *expected), f"$ {script}\n{output}exit code {code}, expected an error with {expected}"


def prepare():
    """Starts the S3 server, and gives the user a folder."""
    start(0)
    sh(f"mkdir {WORK}/user {WORK}/bin; cp {DIST}/compose.yaml {WORK}/user; ln -s {DIST}/tenure-{{image,chart}}-* {WORK}/user")
    os.environ.update(S3, PATH=f"{WORK}/bin:{os.environ['PATH']}", HOME=str(WORK), REPOSITORY="localhost/tenure")


def compose():
    prepare()
    # Podman stands in for Docker. Without systemd, it runs no health checks by itself.
    (WORK / "bin/docker").write_text('#!/bin/bash\n[ "$1" = compose ] && exec docker-compose "${@:2}"\nexec podman "$@"\n')
    (WORK / "containers.conf").write_text('[containers]\ndefault_ulimits = []\n[network]\nnetwork_backend = "netavark"\n')
    os.environ.update(DOCKER_HOST="unix:///run/podman.sock", CONTAINERS_CONF=str(WORK / "containers.conf"))
    checks = "while sleep 1; do for id in $(podman ps -q); do podman healthcheck run $id || true; done; done"
    sh(f"""
        chmod +x {WORK}/bin/docker; podman info >/dev/null
        (podman system service --time 0 $DOCKER_HOST & {checks}) >{WORK}/podman.log 2>&1 &
        until [ -e /run/podman.sock ]; do sleep 0.1; done
    """)
    url = re.search(r"rediss://\S+", run(block("start/containers.md", "Start it")))[0]
    say('"Start it" has worked')
    load, up = Load(url, (WORK / "user/ca.pem").read_text()), "docker compose up --detach --wait"
    tenure = "docker compose exec control tenure"
    assert load.client().eval("return redis.call('ping')", 0) == "PONG"
    run(f"{tenure} snapshot create shop --wait; {tenure} cluster fork shop copy --wait")
    load.during("all containers are killed, and start", lambda: run(f"docker compose kill; {up}"))
    load.during("all containers are replaced", lambda: run(f"docker compose down; {block('operate/upgrade.md', 'Compose')}"))
    recover = re.search(r"`control` \| `(.*?)`", (DOCS / "start/containers.md").read_text())[1]
    run(f"test -s secrets/recovery.key; docker compose down; docker volume rm tenure_control; docker compose up --detach log; {recover}; {up}")
    run(f"{tenure} cluster show copy")
    load.check()
    run("docker compose run --rm --no-deps -e TENURE__WORKER=2 data || true", "TENURE__WORKER: unknown field", "did you mean workers?")

    file = WORK / "user/compose.yaml"
    file.write_text(re.sub(r" *TENURE__SNAPSHOTS__FOLDER.*\n", block("start/containers.md", "Snapshots in a bucket", "yaml"), file.read_text()))
    run(f"docker compose down --volumes; rm -r secrets; {block('start/containers.md', 'Start it')} {tenure} snapshot create shop --wait")
    say('"Snapshots in a bucket" has worked')


def start_kubernetes():
    prepare()
    images = [*DIST.glob("tenure-image-*")]
    for name, program, flags in [("pause", "catatonit", ["-P"]), ("redis-cli", "redis-cli", [])]:
        config = json.dumps({"User": "65532", "Entrypoint": [f"/usr/bin/{program}", *flags]})
        images.append(WORK / f"{name}.tar")
        sh(f"install -Dt {WORK}/{name}/usr/bin $(command -v {program}); {HERE}/../image.sh {images[-1]} '{config}' {WORK}/{name} localhost/{name}:1")
    os.environ.update(KUBECONFIG=str(WORK / "etc/super-admin.conf"), IMAGES=" ".join(map(str, images)))
    subprocess.run([HERE / "kubernetes.sh"], check=True)
    say("Kubernetes is up")


def get(what):
    return json.loads(run(f"kubectl get {what} -o json 2>/dev/null"))


def secret(name="shop-redis"):
    return {key: base64.b64decode(value).decode() for key, value in get(f"secret {name}")["data"].items()}


def client(name="shop-redis", kind=redis.Redis):
    return kind.from_url(secret(name)["url"], ssl_ca_data=secret(name)["ca.crt"], decode_responses=True, socket_timeout=5)


def tenure(line):
    return json.loads(run(f"tenure {line} --output json 2>/dev/null"))


def settle():
    """Waits until all pods are ready and the platform has no problem."""
    run("for set in $(kubectl get -n tenure statefulsets,deployments -o name); do kubectl rollout status -n tenure --timeout 8m $set; done")
    run("kubectl wait -n tenure --for condition=Ready --timeout 3m pods -l apps.kubernetes.io/pod-index")
    try:
        until("the platform is healthy", lambda: attempt("tenure status")[0] == 0)
    except AssertionError:
        run("tenure status")


def upgrade(flags):
    run(block("operate/upgrade.md", "Kubernetes").strip() + " " + flags)
    settle()


def node_of(pod):
    return get(f"-n tenure pod {pod}")["spec"]["nodeName"]


def route_through(node):
    """Lets the clients use the Services as if they were on this node."""
    sh(f"ip route replace 10.96.0.0/16 via 10.200.0.1{node[-1]}")


def kubernetes_under_load():
    start_kubernetes()
    run(block("start/kubernetes.md", "Install") + block("start/kubernetes.md", "Install", index=1), "healthy")
    run(block("start/kubernetes.md", "Create a cluster"))
    application = block("start/kubernetes.md", "Connect an application", "yaml").replace("- name: app\n", """- name: app
          image: localhost/redis-cli:1
          args: [-u, $(REDIS_URL), --cacert, /redis/ca.crt, ping]
          securityContext: {runAsNonRoot: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
""")
    job = f"apiVersion: batch/v1\nkind: Job\nmetadata: {{name: app}}\nspec:\n  template:\n    spec:\n      restartPolicy: Never\n{application}"
    (WORK / "user/app.yaml").write_text(job)
    run("kubectl apply -f app.yaml; kubectl wait --for condition=Complete --timeout 1m job/app; kubectl logs job/app", "PONG")
    say('"Install", "Create a cluster" and "Connect an application" have worked')
    assert {node["zone"] for node in tenure("node list")["items"]} == {"zone1", "zone2", "zone3"}
    trust = ssl.create_default_context(cadata=get("-n tenure configmap tenure-ca")["data"]["ca.crt"])
    metrics_token = base64.b64decode(get("-n tenure secret tenure-metrics")["data"]["token"])
    for pod in get("-n tenure pods -l apps.kubernetes.io/pod-index")["items"]:
        address = pod["status"]["podIP"], pod["spec"]["containers"][0]["ports"][0]["containerPort"]
        for token in [metrics_token, b"wrong"]:
            with trust.wrap_socket(socket.create_connection(address, 10), server_hostname="metrics.tenure.internal") as port:
                port.sendall(b"GET /metrics HTTP/1.0\r\nAuthorization: Bearer %s\r\n\r\n" % token)
                assert (b"tenure_build_info" in port.makefile("rb").read()) == (token == metrics_token)

    load, planned = Load(secret()["url"], secret()["ca.crt"]), {}

    def lead(node):
        """Moves the primary to the data pod on a node."""
        name = next(f"data-{number}" for number in [1, 2, 3] if node_of(f"tenure-data-{number}") == node)
        attempt(f"tenure cluster failover shop-redis --to {name} --wait")
        assert f'"owner": "{name}"' in json.dumps(tenure("cluster show shop-redis"))

    def plan(what, action):
        planned[what] = load.during(what, lambda: (action(), settle()))

    take_over(run, load)
    plan("rollout restart of everything", lambda: run("kubectl rollout restart -n tenure statefulsets,deployments"))
    run("kubectl patch tenurecluster shop-redis --type merge -p '{\"spec\": {\"replicas\": 2}}'")
    ready("shop-redis")
    for node in ["node1", "node2", "node3"]:
        lead(node)
        plan(f"drain of {node}, with the primary", lambda: run(f"kubectl drain {node} --delete-emptydir-data --timeout 3m; kubectl uncordon {node}"))
    plan("helm upgrade", lambda: upgrade("--set image.tag=latest"))

    lost = node_of("tenure-control-1")
    lead(lost)
    load.check()
    route_through("node2" if lost == "node1" else "node1")
    load = Load(secret()["url"], secret()["ca.crt"])

    def lose():
        sh(f"ip link set {lost} down; kill -KILL $(cat {WORK}/{lost}/pid)")
        run(f"kubectl wait --for condition=Ready=Unknown --timeout 3m node/{lost}")

    load.during(f"{lost} is lost with the primary and the control plane", lose)
    subprocess.Popen([HERE / "kubernetes.sh", "--node", lost[-1]])
    load.during("it boots", lambda: (run(f"kubectl wait --for condition=Ready --timeout 3m node/{lost}"), settle()))

    def lose_volume(pod, then=lambda: None):
        run(block("operate/pods.md", "A volume is lost").replace("tenure-log-2", pod))
        then()
        settle()

    def revoke():
        until("the pod is refused", lambda: has(attempt("kubectl logs -n tenure tenure-data-2")[1], "exists already"))
        run("tenure certificate revoke data-2 --yes")

    first = re.search(r"(tenure-log-\d) +log-1 ", run("tenure machine list"))[1]
    load.during("the volume of the first log node is lost", lambda: lose_volume(first))
    assert tenure("log show")["groups"][0]["voters"] == ["log-2", "log-3", "log-4"]
    load.during("the volume of a data node is lost", lambda: lose_volume("tenure-data-2", revoke))
    load.during("the volume of the control plane is lost", lambda: lose_volume("tenure-control-1"))
    run("tenure event list --all-tenants", "recovered")
    ready("shop-redis")
    load.check()
    assert all(max(gaps.values()) <= PLANNED_GAP_MAX and not errors for gaps, errors in planned.values()), planned


def apply(name, **spec):
    resource = {"apiVersion": "tenure.dev/v1alpha1", "kind": "TenureCluster", "metadata": {"name": name}, "spec": spec}
    return f"echo '{json.dumps(resource)}' | kubectl apply -f -"


def ready(name, reason="Serving"):
    """Waits until the newest generation of a resource has this reason. Returns the message."""

    def message():
        resource = get(f"tenurecluster {name}")
        for condition in resource.get("status", {}).get("conditions", [])[:1]:
            return (condition["reason"], condition["observedGeneration"]) == (reason, resource["metadata"]["generation"]) and condition["message"]

    return until(f"{name} has the reason {reason}", message, 120)


def works(connect):
    try:
        return connect().ping()
    except redis.RedisError:
        return False


def kubernetes_resources():
    start_kubernetes()
    sh(f"""
        cd /; bin=$(dirname $(ls /usr/lib/postgresql/*/bin/initdb | tail -1)); install -d -o postgres /run/database
        runuser -u postgres -- $bin/initdb -N -A trust -D /run/database; echo 'host all all all trust' >>/run/database/pg_hba.conf
        runuser -u postgres -- $bin/pg_ctl -w -D /run/database -l /run/database/log -o '-h 10.0.0.1 -k /run/database' start
    """)
    namespace, install = block("start/kubernetes.md", "Install").split("helm install")
    install = "helm install" + install.split("\nkubectl")[0]
    run(f"{namespace} kubectl create secret generic database -n tenure --from-literal uri=postgres://postgres@10.0.0.1/postgres")
    refuses(f"{install} --set data.replica=4", "data.replica is not a value of this chart")
    refuses(f"{install} --set control.replicas=2", "need PostgreSQL")
    install += " --set placement.shareNodes=true,data.resources.requests.cpu=100m,controller.namespaces={default} " + block("start/kubernetes.md", "PostgreSQL", "text").strip()
    run(install)
    run(block("start/kubernetes.md", "Create a cluster"))
    client().set("a", "1")
    say("the chart runs on PostgreSQL")

    old = client()
    run(apply("shop-redis", restoreWindow="99d"))
    assert ready("shop-redis", "Invalid").startswith("spec.restoreWindow: ")
    run(apply("shop-redis", memory="4Gi"))
    ready("shop-redis", "NoCapacity")
    run("kubectl delete secret shop-redis; kubectl annotate tenurecluster shop-redis check=now")
    until("the Secret has a new password", lambda: "url" in attempt("kubectl get secret shop-redis -o yaml")[1] and works(client))
    assert not works(lambda: old) and client().get("a") == "1"
    run(apply("shop-redis", memory="300Mi", evictionPolicy="allkeys-lru", restoreWindow="2d"))
    ready("shop-redis")
    maxmemory = lambda: int(client().config_get("maxmemory")["maxmemory"])
    assert maxmemory() == 300 << 20
    refuses(apply("shop-redis", tls=False), "tls cannot be changed")
    refuses(apply("1st"), "begin with a letter")
    run("tenure cluster update shop-redis --memory 100mb --wait")
    until("the change is taken back", lambda: maxmemory() == 300 << 20)
    run(f"{apply('broken', restore={'rdbFile': 'old.rdb'})}; {apply('elsewhere')} -n tenure")
    until("it waits for the file", lambda: "old.rdb" in ready("broken", "Progressing"))
    run(f"kubectl delete tenurecluster broken; {apply('broken', restore={'rdbFile': 'older.rdb'})}")
    until("it waits for the other file", lambda: "older.rdb" in ready("broken", "Progressing"))
    sh(f"{PUT}/prod/imports/default/older.rdb -d 'this is no file of Redis'")
    assert "RDB" in ready("broken", "CreationFailed") and ready("elsewhere -n tenure", "Forbidden")
    run(f"kubectl delete tenurecluster broken; {apply('broken', memory='1Mi')}")
    ready("broken")
    say("changes are made, refused and taken back")

    run(f"kubectl create secret generic taken --from-literal a=b; tenure cluster create others --memory 1mb; {apply('taken')}; {apply('others', memory='1Mi')}")
    assert ready("taken", "NameTaken") and secret("taken") == {"a": "b"}
    run(ready("others", "NotManaged").split("resource: ")[1])
    ready("others")
    run("tenure cluster delete others --yes --wait")
    ready("others", "ClusterDeleted")
    run(f"kubectl delete tenurecluster taken others shop-redis; kubectl get secret taken; {apply('shop-redis', deletionPolicy='Delete')}")
    assert ready("shop-redis") and client().get("a") == "1"
    run(f"kubectl delete tenurecluster shop-redis; {apply('shop-redis', restore={'cluster': 'shop-redis'})}")
    assert ready("shop-redis") and client().get("a") == "1" and len(tenure("cluster list --deleted")["items"]) == 2
    run(apply("sharded", shards=3, memory="16Mi"))
    ready("sharded")
    sharded = client("sharded", redis.RedisCluster)
    assert all(sharded.set(key, key) for key in "abcdef")
    run(apply("sharded", shards=2, memory="16Mi", memoryMax="64Mi"))
    ready("sharded")
    spec = tenure("cluster show sharded")["cluster"]["spec"]
    assert (spec["shards"], spec["memory_bytes_max"]) == (2, 64 << 20), spec
    sharded = client("sharded", redis.RedisCluster)
    assert all(sharded.get(key) == key for key in "abcdef")
    say("nothing of others is overwritten; clusters are kept, deleted, restored and resharded")

    run("tenure ca prepare")
    until("the Secret has both CAs", lambda: secret()["ca.crt"].count("BEGIN") == 2)
    run("tenure ca rotate clients --wait; tenure ca rotate nodes --wait")
    until("the Secret has the new CA", lambda: secret()["ca.crt"].count("BEGIN") == 1)
    ready("shop-redis")

    load = Load(secret()["url"], secret()["ca.crt"])
    load.during("more pods", lambda: upgrade("--set log.replicas=5,data.replicas=4"))
    assert len(tenure("log show")["groups"][0]["voters"]) == 5
    refuses(block("operate/upgrade.md", "Kubernetes").strip() + " --set log.replicas=3", "First remove their voters")
    numbers = " ".join(re.findall(r"tenure-log-[45] +log-(\d)", run("tenure machine list")))

    def fewer():
        run(f"NUMBERS='{numbers}'\n{block('operate/pods.md', 'Scale')} tenure node rebalance --wait; tenure node drain data-4 --keep-clients --wait")
        run(block("operate/upgrade.md", "Kubernetes").strip() + " --set data.replicas=3; tenure node remove data-4 --yes --wait")
        settle()

    load.during("fewer pods", fewer)
    load.during("helm uninstall, and install", lambda: (run(f"helm uninstall tenure -n tenure --wait; {install}"), settle()))
    ready("shop-redis")
    load.check()
    run(block("operate/pods.md", "Most volumes of the log are lost"))
    settle()
    assert len(tenure("log show")["groups"][0]["voters"]) == 3 and client().incr("a") == 2
    say("the log has gone on from one volume")
