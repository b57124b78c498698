"""Scenarios of `cargo xtask deploy-test`. Without an argument, prints their names."""

import os
import re
import socket
import ssl
import subprocess
import sys
import tarfile
import time
import traceback

from containers import compose, kubernetes_resources, kubernetes_under_load
from load import Load
from machines import CACHE, DIST, FLOATING_IP, HOST, S3, WORK, Machine, block, has, resolve, say, sh, start, until
from takeover import take_over

# Time in which clients write again after the loss of a machine, in seconds.
GAP_MAX = 6
# Whether the release in previous.sh can read what this version writes. The changelog says if it can't.
CAN_GO_BACK = False


def run_lines(lines, machines):
    """Runs a block of the book word by word. A comment names the machines of its line. Returns the output, and the number of commands."""
    said, count = "", 0
    for line in lines.splitlines():
        command, _, comment = line.partition("#")
        named = [machine for machine in machines if machine.name in comment or "each" in comment]
        for machine in named or machines[:1]:
            token = re.search(r"tnj_\w+", said)
            said += machine.run(command.replace("tnj_…", token[0]) if token else command)
            count += 1
    return said, count


def follow(heading, machines):
    """Installs as a block of start/install.md says. Returns the URL of the cluster, and the output."""
    said, count = run_lines(block("start/install.md", heading), machines)
    say(f'"{heading}" has worked in {count} commands')
    assert count <= 7
    return re.search(r"rediss://\S+", said)[0], said


def three_machines(beforehand=":"):
    """Follows the guide, after a line of shell on each machine."""
    machines = start(3)
    for machine in machines:
        machine.run(beforehand)
    url, said = follow("Three machines", machines)
    assert has(said, "The log has 3 copies") and machines[0].voters() == ["log-1", "log-2", "log-3"]
    machines[0].wait_until_healthy()
    return machines, url, machines[0].run("tenure cluster ca shop")


def join(machine, first, flags=""):
    token = first.json("tenure join-token create")["token"]
    return f"echo {token} | tenure join {first.address} --token-file - {flags}"


def one_machine_grows_and_shrinks():
    m1, m2, m3, m4 = start(4)
    m1.run("apt install ./tenure.deb")
    listen = "systemd-run --unit busy systemd-socket-activate --listen 7411 true; until ss -ltn | grep -q 7411; do sleep 0.1; done"
    m1.refuses(f"{listen}; tenure init", "port 7411 is in use")
    m1.run("systemctl stop busy; mkdir /var/lib/tenure; mount -t tmpfs tmpfs /var/lib/tenure")
    m1.refuses("tenure init", "is in memory")
    m1.run("umount /var/lib/tenure")
    m1.refuses("AWS_SECRET_ACCESS_KEY=wrong tenure init --snapshots s3://bucket/prod", "s3://bucket/prod cannot be used")
    m1.run("test ! -e /etc/tenure")
    m1.refuses(f"tenure init --floating-ip {m2.address}", "is in use")
    m1.refuses("tenure init --address 10.0.0.99", "nothing answers there")
    m1.run("tenure init; tenure leave --yes; test ! -e /etc/tenure; test ! -e /var/lib/tenure/control")
    url, said = follow("One machine", [m1])
    m1.refuses("tenure leave --yes", "it has clusters")
    assert has(said, "ONE copy")
    started = "systemctl show --property=MainPID 'tenure@*'"
    assert m1.run(started) == m1.run(f"tenure init >/dev/null 2>&1; {started}"), "a repeated init has restarted something"
    m1.run("tenure doctor", "the log has 1 copy", "has one copy")
    load = Load(url, m1.run("tenure cluster ca shop"))
    load.during("the only machine is lost and boots", lambda: (m1.lose(), m1.boot(), m1.wait_until_healthy()))
    refused_joins(m1, m2)

    # Two snapshots, so that the log drops records, and a large one, which is copied in pieces.
    for _ in range(2):
        load.client().set("large", os.urandom(6 << 20).hex())
        m1.run("tenure snapshot create shop --wait")
    m1.run("mkdir /srv/snapshots; tenure snapshot move /srv/snapshots; rm -r /var/lib/tenure-snapshots; tenure snapshot create shop --wait")
    assert m1.run(started) == m1.run(f"tenure init >/dev/null 2>&1; {started}")
    # It is killed as soon as it has written the pause.
    m1.run("tenure snapshot move s3://bucket/prod & until grep -q paused_for /etc/tenure/control.toml; do :; done; kill -KILL $!")
    _, errors = load.during("the snapshots move", lambda: m1.run("tenure snapshot move s3://bucket/prod", "are in s3://bucket/prod"))
    assert not errors
    m1.run("rm -r /srv/snapshots; tenure snapshot create shop --wait; tenure cluster fork shop copy --wait")
    m1.run(f"tenure init --host {HOST} --floating-ip {FLOATING_IP}")
    m3.run("apt install ./tenure.deb")
    m4.run(block("start/install.md", "The tarball"))
    load.during("two machines join", lambda: [m2.run(join(m2, m1), "ONE copy"), m3.run(join(m3, m1), "3 copies")])
    m3.refuses(f"tenure join {m2.address}", "no control plane answers")
    m3.run(f"rm /etc/tenure/data.toml; tenure join {m1.address}", "3 copies")
    m1.run("tenure cluster update shop --replicas 1 --wait")
    until("WAITAOF counts the new copies", lambda: load.client().execute_command("WAITAOF", 0, 1, 0) == [1, 1])
    load.check()

    load = Load(url.replace(m1.address, HOST), m1.run("tenure cluster ca shop"))
    m4.run(join(m4, m1), "3 copies")
    m2.refuses("tenure leave --yes", f"run tenure leave {m2.address} where tenure init has run")
    m1.refuses("tenure leave --yes", "runs the control plane")
    _, errors = load.during("a machine leaves", lambda: m1.run("tenure leave m2 --yes", "3 copies"))
    assert not errors and m1.voters() == ["log-1", "log-3", "log-4"]
    m2.refuses(join(m2, m1), "was removed", "tenure leave")
    m2.run("tenure leave --yes; test ! -e /etc/tenure; ! pgrep -x tenure")
    m2.run(join(m2, m1))
    m1.wait_until_healthy()

    # The disk of a voter is lost.
    m4.run("systemctl stop 'tenure*'; rm -r /var/lib/tenure/*")
    m4.refuses(join(m4, m1), "must not vote again")
    m4.refuses("tenure doctor", "If that is lost: tenure leave m4 on another machine")
    m1.run("tenure leave m4 --yes", "3 copies")
    m4.run("tenure leave --yes")
    m4.run(join(m4, m1))
    m1.wait_until_healthy()

    m1.run("cp /var/lib/tenure/control/recovery.key /share; tenure join-token create; sleep 3")
    load.during("the machine of the control plane is lost", m1.lose)
    m3.run("cp /share/recovery.key .")
    load.during("it is recovered", lambda: m3.run(block("operate/recovery.md", "On a machine")))
    assert m3.voters() == ["log-3", "log-5", "log-6"]
    m3.wait_until_healthy()
    m1.boot()
    until("the old machine has learnt that it was removed", lambda: m1.attempt("tenure leave --yes")[0] == 0)
    m1.run("test -z $(find /var/lib/tenure /root/.config -type f)")
    m2.run(f"TENURE_TOKEN={m3.run('cat /var/lib/tenure/control/operator.token').strip()}; export TENURE_TOKEN; tenure join {m3.address}; tenure leave --yes", "two copies")
    m2.run("apt purge --yes tenure; test ! -e /etc/tenure")
    m3.wait_until_healthy()
    load.check()


def refused_joins(m1, m2):
    m2.run("apt install ./tenure.deb")
    m2.refuses(join(m2, m1), "which this machine does not share", "tenure snapshot move")
    sh(f"cp -a {m1.root}/var/lib/tenure-snapshots {m2.root}/var/lib")
    m2.refuses(join(m2, m1), "which this machine does not share")
    m2.refuses(join(m2, m1).replace("| ", "| LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME=+30 "), "clock of this machine differs")
    revoked, expired = m1.json("tenure join-token create"), m1.json("tenure join-token create --expires-in 1s")["token"]
    m1.run(f"tenure join-token revoke {revoked['join_token']['id']}; sleep 1")
    other = re.sub("_[0-9a-f]{64}_", f"_{'0' * 64}_", revoked["token"])
    for token, reason in [(revoked["token"], "was revoked at"), (expired, "expired at"), (other, "is for another platform")]:
        m2.refuses(f"echo {token} | tenure join {m1.address} --token-file -", f"the join token {reason}")
    m2.run("test ! -e /etc/tenure; rm -r /var/lib/tenure-snapshots")
    assert len(m1.json("tenure certificate list")["items"]) == 3


def machines_are_lost():
    machines, url, ca_pem = three_machines()
    m1, load, worst = machines[0], Load(url, ca_pem), {}
    exposure = re.findall(r"service: ([\d.]+)", m1.run("for role in control log snapshot data; do systemd-analyze security tenure@$role | tail -1; done"))
    say(f"exposure of the units, of 10: {exposure}")
    assert len(exposure) == 4 and max(map(float, exposure)) <= 2

    def lose(machine, what):
        """Loses a machine that has the primary, and boots it again."""
        node = f"data-{machine.name[1]}"
        m1.attempt(f"tenure cluster failover shop --to {node} --wait")
        m1.wait_until_healthy()
        load.wait_for_writes()
        what += f"{machine.name} is lost with the primary" + " and the leader of the log" * (m1.json("tenure log show")["groups"][0]["leader"][-1] == node[-1])
        gaps, _ = load.during(what, machine.lose)
        machine.boot()
        m1.wait_until_healthy()
        return gaps

    m1.run("tenure cluster update shop --replicas 2 --wait")
    for machine, signal in zip(machines[1:], ["KILL", "STOP"]):
        m1.attempt(f"tenure cluster failover shop --to data-{machine.name[1]} --wait")
        # A node learns of a new epoch at its next tick.
        load.wait_for_writes()
        load.during(f"the primary's process gets SIG{signal}", lambda: machine.run(f"pkill -{signal} --exact tenure-tenant"))
        machine.attempt("pkill -CONT --exact tenure-tenant")
        m1.wait_until_healthy()
    m1.run("tenure event list", "tenant-restarted", "on data-2 has failed", "signal: 9")
    for machine in machines:
        others = [other for other in machines if other is not machine]
        for other in others:
            other.run("systemctl stop tenure-floating-ip")
        until("it has the floating address", machine.holds_floating_ip)
        for other in others:
            other.run("systemctl start tenure-floating-ip; until journalctl -u tenure-floating-ip -n 1 | grep -q 'BACKUP STATE'; do sleep 0.1; done")
        worst[machine.name] = lose(machine, "floating address: ")
    load.check()

    (WORK / "haproxy.cfg").write_text(block("operate/addresses.md", "A load balancer", "text"))
    m1.run(block("operate/addresses.md", "A load balancer").replace("10.0.1.0/24", "10.0.0.2"))
    # So that the nodes see another address than that of the clients.
    sh("ip address add 10.0.0.2/24 dev machines; sed -i 's/default-server/default-server source 10.0.0.2/' $WORK/haproxy.cfg")
    subprocess.Popen(["haproxy", "-f", WORK / "haproxy.cfg"], stdout=subprocess.DEVNULL, stderr=open(WORK / "haproxy.log", "w"))
    resolve("10.0.0.1")
    m1.wait_until_healthy()
    until("HAProxy listens", lambda: ":20000" in sh("ss -ltn"))
    load = Load(url, ca_pem)
    assert load.client().client_info()["addr"].startswith("10.0.0.1:"), "the address of the client has not come through"
    lose(machines[1], "HAProxy: ")
    _, errors = load.during("HAProxy: all processes restart", lambda: m1.run("tenure upgrade --all"))
    assert not errors
    load.check()

    resolve(*(machine.address for machine in machines))
    load = Load(url, ca_pem)
    lose(m1, "plain DNS: ")
    load.check()
    assert all(gaps[name] <= GAP_MAX for gaps in worst.values() for name in ["redis-py", "ioredis"]), worst


def a_tenant_is_taken_over():
    machines, url, ca_pem = three_machines()
    assert not has(machines[0].run("tenure status"), "has no Landlock")
    load = Load(url, ca_pem)
    take_over(machines[0].run, load)
    load.check()


def most_machines_are_lost():
    (m1, m2, m3), url, ca_pem = three_machines()
    load = Load(url, ca_pem)
    load.check()
    # Without log-2, a write needs log-1, which then has all earlier ones.
    m2.run("systemctl stop tenure@log")
    write = f"TENURE_PASSWORD={re.search(':([^:]+)@', url)[1]} tenure cluster connect shop -- -e INCR probe"
    until("a write succeeds", lambda: m1.attempt(write)[0] == 0)
    for machine in [m2, m3]:
        machine.lose()
    heading = "When a majority is lost for good"
    m1.run(block("operate/log.md", heading) + block("operate/log.md", heading, index=1).replace("--unsafe", "--unsafe --yes"))
    until("the survivor serves", lambda: m1.attempt(write)[0] == 0)
    load.check()
    load = Load(url, ca_pem)
    for machine in [Machine(4), Machine(5)]:
        machine.run(f"apt install ./tenure.deb; {join(machine, m1)}")
    m1.run("tenure leave m2 --yes; tenure leave m3 --yes", "3 copies")
    m1.wait_until_healthy()
    assert m1.voters() == ["log-1", "log-4", "log-5"]
    load.check()


def machines_get_other_addresses():
    (m1, m2, m3), url, ca_pem = three_machines()
    load = Load(url, ca_pem)

    def move(machine, index):
        machine.run(f"ip address delete {machine.address}/24 dev eth0; ip address add {machine.address.replace('.1', '.2')}/24 dev eth0")
        run_lines(block("operate/addresses.md", "A node gets another address", index=index), [m1, m2, m3])
        m1.wait_until_healthy()
        m1.run("tenure cluster failover shop --wait")

    load.during("m3 gets another address", lambda: move(m3, 0))
    load.during("the machine of the control plane gets another address", lambda: move(m1, 1))
    # The log node that has restarted last can show as silent a moment later.
    for machine in [m1, m2, m3]:
        until(f"tenure doctor finds nothing on {machine.name}", lambda: machine.attempt("tenure doctor")[0] == 0)
    load.check()


def broken_package(version):
    """Makes a package whose servers end at once. Its version differs in the first digit: the compiler copies the last ones into code."""
    other, folder = "9" + version[1:], WORK / "broken"
    sh(f"dpkg-deb --raw-extract {DIST}/*.deb {folder}; sed -i 's/{version}/{other}/' {folder}/DEBIAN/control")
    program = folder / "usr/bin/tenure"
    program.write_bytes(program.read_bytes().replace(version.encode(), other.encode()).replace(b"info,openraft=warn", b"info,openraft=nope"))
    sh(f"dpkg-deb -Znone --build {folder} {WORK}/share/broken.deb")
    return other


def upgrade_and_rollback():
    sh(f"mkdir {WORK}/share; cp {CACHE}/previous/*.deb {WORK}/share/old.deb; cp {DIST}/*.deb {WORK}/share/new.deb")
    old, new = (sh(f"dpkg-deb --field {WORK}/share/{name}.deb Version").strip() for name in ["old", "new"])
    machines, url, ca_pem = three_machines("ln -sf /share/old.deb tenure.deb")
    m1, load, broken = machines[0], Load(url, ca_pem), broken_package(new)
    # The new version has to read a snapshot of the old one, and the old one a snapshot of the new one.
    m1.run("tenure snapshot create shop --wait")

    def install(file, where=machines):
        for machine in where:
            machine.run(f"apt install --yes --allow-downgrades {file}")

    def versions():
        return {process["name"]: process["version"] for process in m1.json("tenure machine list")["items"]}

    m1.run("tenure upgrade", f"all processes run {old}")
    machines[2].run("echo 'bogus = 1' >>/etc/tenure/log.toml")
    m1.refuses("tenure upgrade --all", "log-3: would not start again")
    machines[2].run("sed -i /bogus/d /etc/tenure/log.toml")
    install("/share/broken.deb")
    stops = lambda: m1.refuses("tenure upgrade", "log-1 has not come back", "nothing more is restarted")
    _, errors = load.during(f"an upgrade to {broken} stops", stops)
    assert not errors and set(versions().values()) == {old}
    install("./tenure.deb")
    m1.wait_until_healthy()

    install("/share/new.deb", machines[:2])
    m1.refuses("tenure upgrade", f"but m3 has {old}")
    install("/share/new.deb", machines[2:])

    def halfway():
        upgrade = subprocess.Popen(m1.command("tenure upgrade"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        # The version of a release is the start of those of other commits.
        until("the first data node is upgraded", lambda: f'"{new}"' in m1.attempt("tenure node show data-1 --output json")[1], 240)
        running = next(operation for operation in m1.json("tenure operation list --all-tenants")["items"] if operation["state"] == "RUNNING")
        m1.run(f"tenure operation cancel {running['id']}")
        upgrade.wait()
        assert versions()["data-3"] == old and versions()["control"] == new
        m1.run("tenure snapshot create shop --wait; tenure cluster create meanwhile --wait")

    _, errors = load.during("an upgrade is cancelled halfway", halfway)
    assert not errors
    if CAN_GO_BACK:
        install("./tenure.deb")
        _, errors = load.during("it is rolled back", lambda: m1.run("tenure upgrade", f"all processes run {old}"))
        assert not errors and set(versions().values()) == {old}
        install("/share/new.deb")
    _, errors = load.during(f"an upgrade from {old} to {new}", lambda: m1.run("tenure upgrade", f"all processes run {new}"))
    assert not errors and set(versions().values()) == {new}
    assert {node["policy"] for node in m1.json("tenure node list")["items"]} == {"ACTIVE"}
    m1.run("tenure doctor; tenure cluster fork meanwhile --wait")
    assert "SharedAuthority" in m1.run("tenure status --output json")
    _, errors = load.during("the API gets its own CA", lambda: m1.run("tenure ca prepare api; tenure ca rotate api --wait"))
    assert not errors and "SharedAuthority" not in m1.run("tenure status --output json")
    assert m1.run("tenure ca show") != m1.run("tenure cluster ca shop") == ca_pem
    load.check()


def certificates_renew():
    folder = "/etc/systemd/system/tenure@control.service.d"
    machines, url, ca_pem = three_machines(f"mkdir -p {folder}; printf '[Service]\\nEnvironment=TENURE__LIMITS__CERTIFICATE_SECONDS=60' >{folder}/short.conf")
    m1, load, seen = machines[0], Load(url, ca_pem), {}

    def expiry(trusted):
        """Opens a new connection to the cluster, as the clients of the load seldom do. Returns the end of its certificate."""
        connection = socket.create_connection((HOST, int(re.search(r":(\d+)/", url)[1])), 3)
        with ssl.create_default_context(cadata=trusted).wrap_socket(connection, server_hostname=HOST) as tls:
            return ssl.cert_time_to_seconds(tls.getpeercert()["notAfter"])

    def all_were_renewed_three_times():
        nodes = {item["node"]: item["expires_at"] for item in m1.json("tenure certificate list")["items"]}
        for name, end in {**nodes, "shop": expiry(ca_pem)}.items():
            seen.setdefault(name, set()).add(end)
        assert max(seen["shop"]) <= time.time() + 61
        return len(seen) == 10 and all(len(ends) > 3 for ends in seen.values()) and min(seen["shop"]) < time.time()

    def without_error(what, action):
        # The failover makes clients and nodes open new connections.
        _, errors = load.during(what, lambda: (action(), m1.run("tenure cluster failover shop --wait")))
        assert not errors

    without_error("the certificates of nine nodes and of the cluster renew three times", lambda: until("renewals", all_were_renewed_three_times, 150))
    without_error("the CA for nodes is changed", lambda: m1.run(block("operate/certificates.md", "Replace a CA")))
    load.check()
    prepare, _, rotate = block("operate/certificates.md", "Replace a CA", index=1).split("\n", 2)
    m1.run(prepare)
    load = Load(url, m1.run("cat both.pem"))
    without_error("the CA for clients is changed", lambda: m1.run(rotate))
    assert expiry(m1.run("cat new.pem")) and not has(m1.run("cat new.pem"), " ".join(ca_pem.split()))
    without_error("the CA for the API is changed", lambda: m1.run("tenure ca prepare api; tenure ca rotate api --wait"))
    without_error("all processes restart", lambda: m1.run("tenure upgrade --all"))
    m1.run("tenure doctor")
    load.check()


def doctor_names_the_fix():
    machines, url, _ = three_machines()
    m1, m2, m3 = machines
    # With version 1 of cgroups, systemd delegates none.
    m1.run("tenure doctor", "no problem was found", "bounded by resource limits", "has no cgroups for its tenants")
    m2.run("tenure doctor", "no problem was found", "not checked without an API key")
    restart = "systemctl restart --no-block tenure@{}".format
    skewed = "/etc/systemd/system/tenure@snapshot.service.d/skewed.conf"
    faketime = m2.run("echo /usr/lib/*/faketime/libfaketimeMT.so.1").strip()
    m2.write("skewed.conf", f"[Service]\nEnvironment=LD_PRELOAD={faketime} FAKETIME=+90 DONT_FAKE_MONOTONIC=1\n")
    credentials = m1.run("echo /var/lib/tenure/control/bucket-*.toml").strip()
    small = "cp -a /var/lib/tenure/snapshot /root; mount -t tmpfs -o size=1m,uid=tenure tmpfs /var/lib/tenure/snapshot"
    # Each case: the machine, how it is broken, where the doctor runs, what it has to say, and the repair. None: the hint itself.
    cases = [
        (m2, "systemctl stop tenure@data", m2, ["tenure@data.service is stopped", "systemctl start tenure@data.service"], None),
        (m2, "systemctl disable tenure.target", m2, ["when the machine boots", "systemctl enable tenure.target"], None),
        (m2, "chown root /var/lib/tenure/log/identity", m2, ["identity does not belong", "chown -R tenure: /var/lib/tenure/log"], None),
        (m2, "sed -i s/^zone/zoen/ /etc/tenure/log.toml", m2, ["log.toml, line", "did you mean zone?"], "sed -i s/^zoen/zone/ /etc/tenure/log.toml"),
        (m2, f"systemctl stop tenure@data; systemd-run --unit busy systemd-socket-activate --listen 7431 --accept true; sleep 1; {restart('data')}",
         m2, ["could not listen on 0.0.0.0:7431", "stop the process that uses the port"], "systemctl stop busy"),
        (m2, f"{small}; cp -a /root/snapshot /var/lib/tenure", m2, ["are free in /var/lib/tenure", "enlarge the disk"], "umount /var/lib/tenure/snapshot"),
        (m2, "sed -i 's/^cap_bytes = /&1000/' /etc/tenure/log.toml", m2, ["the log may grow to", "lower cap_bytes"],
         "sed -i 's/^cap_bytes = 1000/cap_bytes = /' /etc/tenure/log.toml"),
        (m2, f"install -D skewed.conf {skewed}; systemctl daemon-reload; {restart('snapshot')}", m1, ["the clock of m2 is", "s ahead", "timedatectl set-ntp true"],
         f"rm {skewed}; systemctl daemon-reload; {restart('snapshot')}"),
        (m3, "ip rule add sport 7501-7999 to 10.0.0.12 blackhole", m2, ["port 7501 of 10.0.0.13 are blocked", "open the ports"],
         "ip rule delete sport 7501-7999 to 10.0.0.12 blackhole"),
        (m1, f"cp {credentials} good.toml; sed -i s/hush/loud/ {credentials}; {restart('control')}", m1, ["s3://bucket/prod cannot be used", "--s3-credentials-file"],
         "tenure init --s3-credentials-file good.toml"),
        (m1, "systemctl stop tenure@control", m2, ["no control plane answers at 10.0.0.11:7401", "tenure init --recover"], "systemctl start tenure@control"),
        (m2, f"sed -i s/{HOST}/other/ /etc/hosts", m2, ["is not in DNS", f"leads to {FLOATING_IP}"], f"sed -i s/other/{HOST}/ /etc/hosts"),
        (m3, "rm /etc/tenure/keepalived.conf", m3, [f"not set up for {FLOATING_IP}", "run tenure join again"], "tenure join 10.0.0.11"),
        (m3, "ln -sf /bin/false /usr/bin/tenure", m1, ["the program on m3 does not start", "install the package again"],
         "apt reinstall --yes ./tenure.deb"),
        (m3, "ip link set eth0 down", m1, ["10.0.0.13 does not answer", "tenure leave 10.0.0.13"], "ip link set eth0 up"),
    ]
    for number, (machine, damage, doctor, expected, repair) in enumerate(cases, 1):
        machine.run(damage)
        try:
            until(damage, lambda: (found := doctor.attempt("tenure doctor"))[0] == 7 and has(found[1], *expected), 45)
        except AssertionError:
            doctor.refuses("tenure doctor", *expected)
        say(f"{number}. {' … '.join(expected)}")
        machine.run(repair or expected[-1])
        until("the doctor finds nothing", lambda: all(one.attempt("tenure doctor")[0] == 0 for one in {doctor, machine, m1}))

    m1.run(block("operate/log.md", "Look for damage before somebody needs the data", index=1) + "systemctl start tenure-verify; tenure operation list", "verify-log")
    m1.run("cd /usr/share; test -e doc/tenure/operate/checklist.md -a -e tenure/prometheus/alerts.yml -a -e tenure/grafana/tenure-log.json")
    m1.run("tenure support-bundle --out /share/bundle.tar.gz")
    with tarfile.open(WORK / "share/bundle.tar.gz") as bundle:
        files = {member.name.split("/", 1)[1]: bundle.extractfile(member).read().decode() for member in bundle}
    assert {"doctor", "config/control.toml", "logs/tenure@data.service", "platform/events.json", "metrics/data-3"} <= set(files), set(files)
    secrets = m1.run("cd /var/lib/tenure; cat control/operator.token control/recovery.key; grep -hA1 'BEGIN PRIVATE' */credentials.pem | grep -v -- --").split()
    for secret in [*secrets, S3["AWS_SECRET_ACCESS_KEY"], re.search(":([^:]+)@", url)[1]]:
        assert not any(secret in text for text in files.values()), "the bundle has a secret"
    say(f"the support bundle has {len(files)} files, and none of {len(secrets) + 2} secrets")


SCENARIOS = [one_machine_grows_and_shrinks, machines_are_lost, most_machines_are_lost, machines_get_other_addresses, upgrade_and_rollback]
SCENARIOS += [a_tenant_is_taken_over, certificates_renew, doctor_names_the_fix, compose, kubernetes_under_load, kubernetes_resources]

if len(sys.argv) == 1:
    print(*(scenario.__name__ for scenario in SCENARIOS))
    sys.exit()
try:
    {scenario.__name__: scenario for scenario in SCENARIOS}[sys.argv[1]]()
except Exception:
    traceback.print_exc()
    if os.environ.get("TENURE_HOLD"):
        say(f"holding for an hour. Files: {WORK}. A shell on a machine: nsenter --all --target PID, with one of pgrep -x systemd")
        time.sleep(3600)
    sys.exit(1)
