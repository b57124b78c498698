"""Debian machines with systemd, their network, and an S3 server. Runs in sandbox.sh, which ends all of it.

Machine N is mN at 10.0.0.1N. This process, the clients and the S3 server are at 10.0.0.1.
"""

import json
import os
import re
import shlex
import subprocess
import time
from pathlib import Path

WORK, CACHE, DIST = (Path(os.environ.get(name, ".")) for name in ["WORK", "CACHE", "DIST"])
DOCS = Path(__file__).parents[2] / "docs"
HOST, FLOATING_IP = "redis.example.com", "10.0.0.100"
S3 = {
    "AWS_ACCESS_KEY_ID": "AKIATENURETEST",
    "AWS_SECRET_ACCESS_KEY": "hush-hush-hush",
    "AWS_ENDPOINT_URL": "http://10.0.0.1:8333",
}
PUT = f"curl -fs -m 5 -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u {S3['AWS_ACCESS_KEY_ID']}:{S3['AWS_SECRET_ACCESS_KEY']}"
PUT += f" -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' {S3['AWS_ENDPOINT_URL']}/bucket"
BEGAN = time.monotonic()


def say(text):
    print(f"{time.monotonic() - BEGAN:6.1f} s  {text}")


def sh(line):
    return subprocess.run(["bash", "-ec", line], check=True, stdout=subprocess.PIPE, text=True).stdout


def until(what, probe, seconds=90):
    """Waits until the probe returns something true, and returns that."""
    end = time.monotonic() + seconds
    while not (found := probe()):
        assert time.monotonic() < end, f"timed out: {what}"
        time.sleep(0.25)
    return found


def has(text, *parts):
    """Whether a text has all parts, wherever its lines are wrapped."""
    return all(part in " ".join(text.split()) for part in parts)


def block(page, heading, language="sh", index=0):
    """Returns a block of code below a heading of a page."""
    section = (DOCS / page).read_text().split(f"# {heading}\n")[1]
    return re.findall(f"```{language}\n(.*?)```", section, re.DOTALL)[index]


class Machine:
    def __init__(self, number):
        self.name, self.address = f"m{number}", f"10.0.0.{10 + number}"
        name, self.folder = self.name, WORK / self.name
        self.root = self.folder / "root"
        sh(f"""
            mkdir -p {self.folder}/{{root,changes,overlay}} && cd {self.folder}
            mount -t overlay -o lowerdir={CACHE}/root,upperdir=changes,workdir=overlay overlay root
            echo {name} >root/etc/hostname && systemd-id128 new >root/etc/machine-id && : >root/etc/resolv.conf
            printf '127.0.0.1 localhost\\n{FLOATING_IP} {HOST}\\n' >root/etc/hosts
            mkdir -p root/var/log/journal
            ln -s /dist/$(basename {DIST}/*.deb) root/root/tenure.deb && ln -s /dist/$(basename {DIST}/*-linux.tar.gz) root/root/tenure.tar.gz
            ip netns add {name} && ip link add {name} type veth peer name eth0 netns {name} && ip link set {name} master machines
            ip -n {name} address add {self.address}/24 dev eth0 && ip -n {name} link set lo up && ip -n {name} link set eth0 up
        """)
        self.boot()

    def boot(self):
        # With --keep-unit a machine lives in the cgroup of its caller, so each gets its own.
        cgroup = f"/sys/fs/cgroup/systemd/{self.name}"
        line = f"""
            ip link set {self.name} up && mkdir -p {cgroup} && echo $$ >{cgroup}/cgroup.procs
            exec systemd-nspawn --boot --directory {self.root} --machine {self.name} --register no --keep-unit --console pipe \\
                --network-namespace-path /run/netns/{self.name} --bind-ro {DIST}:/dist --bind {WORK}/share:/share \\
                --system-call-filter 'landlock_create_ruleset landlock_add_rule landlock_restrict_self' \\
                --capability CAP_NET_ADMIN --resolv-conf off --link-journal no </dev/null >>{self.folder}/console.log 2>&1
        """
        self.nspawn = subprocess.Popen(["bash", "-ec", line])
        until(f"{self.name} has booted", lambda: self.init() and self.attempt("systemctl is-active multi-user.target")[0] == 0)

    def init(self):
        found = subprocess.run(["pgrep", "--exact", "systemd", "--parent", str(self.nspawn.pid)], stdout=subprocess.PIPE, text=True)
        return found.stdout.strip()

    def lose(self):
        """Takes the machine off the network, and then ends all its processes at once. No connection is closed."""
        sh(f"ip link set {self.name} down && kill -KILL {self.init()}")
        self.nspawn.wait()
        # The network namespace outlives the machine. A real one would forget these.
        sh(f"ip -n {self.name} address flush dev eth0 to {FLOATING_IP}/32")

    def command(self, line):
        variables = [f"{name}={value}" for name, value in S3.items()]
        enter = ["nsenter", "--all", "--target", self.init(), "env", "-i", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin"]
        return [*enter, *variables, "DEBIAN_FRONTEND=noninteractive", "bash", "-ec", f"cd /root; {line}"]

    def attempt(self, line):
        """Returns the exit code and all output of a line of shell."""
        done = subprocess.run(self.command(line), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600)
        return done.returncode, done.stdout

    def run(self, line, *expected):
        code, output = self.attempt(line)
        if os.environ.get("TENURE_VERBOSE") and re.search(r"\btenure (init|join |leave|upgrade|snapshot move|doctor)", line):
            print(f"{self.name}$ {line}\n{output}")
        assert code == 0 and has(output, *expected), f"{self.name}$ {line}\n{output}exit code {code}, expected {expected}"
        return output

    def refuses(self, line, *expected):
        code, output = self.attempt(line)
        assert code != 0 and has(output, *expected), f"{self.name}$ {line}\n{output}exit code {code}, expected an error with {expected}"
        say(f"{self.name} refuses: {expected[0]}")

    def json(self, line):
        return json.loads(self.run(f"{line} --output json 2>/dev/null"))

    def write(self, path, text):
        self.run(f"mkdir -p $(dirname {path}); printf %s {shlex.quote(text)} >{path}")

    def wait_until_healthy(self):
        try:
            until("the platform is healthy", lambda: self.attempt("tenure status")[0] == 0)
        except AssertionError:
            self.run("tenure doctor")

    def voters(self):
        return self.json("tenure log show")["groups"][0]["voters"]

    def holds_floating_ip(self):
        return FLOATING_IP in sh(f"ip -n {self.name} address")


def start(count):
    """Starts the network, the S3 server with the bucket `bucket`, and machines."""
    identity = {"name": "test", "actions": ["Admin", "Read", "Write", "List"]}
    identity["credentials"] = [{"accessKey": S3["AWS_ACCESS_KEY_ID"], "secretKey": S3["AWS_SECRET_ACCESS_KEY"]}]
    (WORK / "s3.json").write_text(json.dumps({"identities": [identity]}))
    (WORK / "hosts").touch()
    # The bridge would otherwise change its own address with its machines, and drop the multicast of keepalived.
    sh(f"""
        mkdir -p {WORK}/share {WORK}/s3 && mount --bind {WORK}/hosts /etc/hosts
        ip link add machines address 02:00:00:00:00:01 type bridge mcast_snooping 0
        ip address add 10.0.0.1/24 dev machines && ip link set machines up
    """)
    resolve(FLOATING_IP)
    weed, log = CACHE / "seaweedfs/bin/weed", open(WORK / "s3.log", "w")
    flags = f"-dir={WORK}/s3 -ip=10.0.0.1 -s3 -s3.config={WORK}/s3.json -master.volumeSizeLimitMB=64 -volume.max=100"
    # Its parts talk over sockets in /tmp, which another sandbox would share.
    line = f"mount -t tmpfs tmpfs /tmp && exec {weed} server {flags} -master.peers=none"
    subprocess.Popen(["unshare", "--mount", "bash", "-c", line], stdout=log, stderr=log)
    machines = [Machine(number) for number in range(1, count + 1)]
    until("the bucket takes objects", lambda: "done" in sh(f"{PUT} || true; {PUT}/first -d x && echo done || true"))
    say(f"{count} machines and the S3 server are up")
    return machines


def resolve(*addresses):
    """Lets the host of the URLs lead to these addresses, for clients."""
    (WORK / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{address} {HOST}\n" for address in addresses))
