"""Takes over the processes of a tenant with ptrace, as an exploit would, and lets them do their worst. For x86-64, and any build."""

import ctypes
import errno
import os
import re
import signal
import subprocess
from pathlib import Path

from machines import has, say, until

libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long] * 4
SINGLE_STEP, GET_REGISTERS, SET_REGISTERS, ATTACH, DETACH = 9, 12, 13, 16, 17
# Places in `user_regs_struct`.
RAX, ORIG_RAX, RIP, RSP, ARGUMENTS = 10, 15, 16, 19, [14, 13, 12, 7, 9, 8]
SYSCALL, SPIN, CRASH = (bytes.fromhex(code) for code in ["0f05", "ebfe", "0f0b"])
# Maps a MiB and fills it, for ever.
ALLOCATE = bytes.fromhex("b809000000 31ff be00001000 ba03000000 41ba22000000 4983c8ff 4531c9 0f05 4889c7 b900001000 b001 f3aa ebd2")

# Time without a write that a neighbour may see, in seconds.
GAP_MAX = 0.5


def tenants():
    return set(subprocess.run(["pgrep", "--exact", "tenure-tenant"], stdout=subprocess.PIPE, text=True).stdout.split())


def field(pid, name):
    return re.search(rf"\n{name}:.*\t(\d+)\n", Path(f"/proc/{pid}/status").read_text())[1]


def execute(pid, code, number=None, arguments=()):
    """Lets the main thread run this code. With the number of a system call, returns its result, and the thread goes on as before."""

    def ptrace(request, data=0):
        assert libc.ptrace(request, int(pid), 0, data) == 0, os.strerror(ctypes.get_errno())

    ptrace(ATTACH)
    os.waitpid(int(pid), 0)
    saved = (ctypes.c_long * 27)()
    ptrace(GET_REGISTERS, ctypes.addressof(saved))
    registers = type(saved)(*saved)
    # The start of the program's code has run already.
    start = int(re.search(r"^(\w+)-\w+ r-xp", Path(f"/proc/{pid}/maps").read_text(), re.MULTILINE)[1], 16)
    registers[RIP], registers[RAX], registers[ORIG_RAX] = start, number or 0, -1
    with open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        before = os.pread(memory.fileno(), len(code), start)
        os.pwrite(memory.fileno(), code, start)
        for index, (place, value) in enumerate(zip(ARGUMENTS, [*arguments, *[0] * 6])):
            registers[place] = saved[RSP] - 4096 - 256 * index if isinstance(value, bytes) else value
            if isinstance(value, bytes):
                os.pwrite(memory.fileno(), value + bytes(64), registers[place])
        ptrace(SET_REGISTERS, ctypes.addressof(registers))
        if number is not None:
            ptrace(SINGLE_STEP)
            os.waitpid(int(pid), 0)
            ptrace(GET_REGISTERS, ctypes.addressof(registers))
            os.pwrite(memory.fileno(), before, start)
            ptrace(SET_REGISTERS, ctypes.addressof(saved))
    ptrace(DETACH)
    return registers[RAX]


def forbidden(node):
    """Returns system calls with their numbers and arguments."""
    return {
        "open": (257, [-100, b"/proc/self/status"]), "stat": (262, [-100, b"/", b""]), "fork": (57, []), "clone": (56, [signal.SIGCHLD]),
        "clone3": (435, [b"", 64]), "execve": (59, [b"/bin/true"]), "socket": (41, [2, 1]), "socketpair": (53, [1, 1, 0, b""]),
        "connect": (42, [0, b"", 16]), "fast open": (44, [0, b"", 1, 0x20000000, b"", 16]), "sendmsg": (46, [0, b""]), "dup": (32, [0]),
        "epoll_create": (291, []), "io_uring": (425, [1, b""]), "memfd": (319, [b"x"]), "shared mapping": (9, [0, 4096, 3, 0x21, -1]),
        "kill": (62, [node, signal.SIGKILL]), "tgkill": (234, [node, node, signal.SIGKILL]), "pidfd": (434, [node]), "ptrace": (101, [16, node]),
        "process_vm_readv": (310, [node]), "clock of the node": (228, [~node << 3, b""]), "prlimit": (302, [node, 7, b""]),
        "outlive the node": (157, [1, 0]), "unshare": (272, [0x10000000]),
    }


def take_over(run, load):
    """Attacks from a new tenant that is on three nodes. `run` runs a line of shell that has `tenure`. `load` is that of the neighbour."""
    others = tenants()
    run("tenure tenant create hostile; tenure cluster create cache --tenant hostile --replicas 2 --memory 16mb --wait")
    hostile = lambda: until("the tenant has three processes", lambda: len(found := tenants() - others) == 3 and found)

    def attack():
        for pid in hostile():
            assert execute(pid, SYSCALL, 39) == int(field(pid, "NSpid")), "getpid is allowed"
            calls = forbidden(int(field(field(pid, "PPid"), "NSpid")))
            allowed = {name: result for name, call in calls.items() if (result := execute(pid, SYSCALL, *call)) != -errno.ENOSYS}
            assert not allowed, allowed
        say(f"{len(calls)} system calls are refused on each node")
        for code, at_once in [(CRASH, True), (ALLOCATE, False), (SPIN, True)]:
            for pids in [hostile()] if at_once else [{pid} for pid in hostile()]:
                for pid in pids:
                    execute(pid, code)
                until("the node has ended the process", lambda: not pids & tenants(), 120)
        events = lambda: run("tenure event list --tenant hostile --limit 100")
        until("events say why", lambda: has(events(), "has crashed", "memory", "did not answer"))

    gaps, errors = load.during("a tenant is taken over", attack)
    assert others <= tenants() and not errors and max(gaps.values()) <= GAP_MAX
    run("tenure cluster delete cache --tenant hostile --yes --no-final-snapshot --wait; tenure tenant delete hostile --yes")
