"""The life of pools and nodes, with a kill, under the hardening of systemd and of containers.

The filter of system calls is that of the unit in OPERATING.md."""
import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys

import pytest

KILL_PROCESS, ALLOW = 0x80000000, 0x7FFF0000
CLONE_NEWNS, MS_PRIVATE_RECURSIVE = 0x20000, 0x44000

SERVICE = """
import os, sys, cinnabar_log as cnb
class Counter(cnb.LoggedState):
    value = 0
    def apply(self, record): self.value += 1
    def save(self): return [[b""]] * self.value

counter, memory = Counter("counter"), cnb.RecoverableMemory("memory", [("region", 65536)])
def add(request):
    counter.write(request.tid, "key", [b""])
    with memory.edit(request.tid) as edit:
        edit.write(0, b"kept")

has_ucx = "ucx" in os.environ["CINNABAR_LINKS"] and os.path.exists("/proc/self")
address = ("ucx://" if has_ucx else "ipc://") + os.path.abspath("socket")
with (cnb.RpcNode("server", [counter, memory], plain_text=True) as server,
      cnb.RpcNode("client", id=2, peers=[address], plain_text=True) as client):
    server.handle("add", add)
    server.serve(address)
    client.wait_for(address, 60)
    client.run_transaction(lambda tid: client.call(tid, address, "add"))
    server.run_transaction(lambda tid: counter.lock(tid, "key"))
    server.backup("own backup")
    print(counter.value, flush=True)
    if sys.argv[1] == "kill":
        os.kill(os.getpid(), 9)
"""


def allowed_calls(unit):
    listing = subprocess.run(["systemd-analyze", "syscall-filter"], capture_output=True, text=True)
    groups = {name: re.findall(r"^ +([@\w-]+)$", body, re.M)
              for name, body in re.findall(r"^(@\S+)\n((?: .*\n)*)", listing.stdout, re.M)}

    def expand(names):
        return {call for name in names
                for call in (expand(groups[name]) if name.startswith("@") else [name])}

    allowed, denied, optional = re.findall(r"^SystemCallFilter=~?(.*)", unit, re.M)
    return expand(allowed.split()) - expand(denied.split()) | set(optional.split())


@pytest.fixture(params=[(b"proc", b"hidepid=invisible,subset=pid"), (b"tmpfs", b"")],
                ids=["hidden /proc", "absent /proc"])
def start(request, source):
    if not shutil.which("systemd-analyze") or os.system("unshare --mount-proc true") != 0:
        pytest.skip("it needs systemd-analyze and a mount namespace")
    libc, seccomp = ctypes.CDLL(None), ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint(KILL_PROCESS)))
    for name in allowed_calls((source / "engine/doc/operating/OPERATING.md").read_text()):
        if (number := seccomp.seccomp_syscall_resolve_name(name.encode())) >= 0:
            seccomp.seccomp_rule_add(rules, ALLOW, number, 0)

    def harden():
        assert libc.unshare(CLONE_NEWNS) == 0
        assert libc.mount(None, b"/", None, MS_PRIVATE_RECURSIVE, None) == 0
        assert libc.mount(b"none", b"/proc", request.param[0], 0, request.param[1]) == 0
        assert seccomp.seccomp_load(rules) == 0

    def start_hardened(*command):
        started.append(subprocess.Popen(command, stdout=subprocess.PIPE, preexec_fn=harden,
                                        env=os.environ | {"CINNABAR_TEST_AS_DISK": "1"}))
        return started[-1]

    started = []
    yield start_hardened
    for process in started:
        process.kill()
        process.wait()
        process.stdout.close()


def finish(process, code=0):
    output = process.communicate(timeout=120)[0]
    assert process.returncode == code, process.args
    return output


def test_two_nodes_recover_from_a_kill(start):
    for pool in "server", "client":
        finish(start("cinnabar", "create", pool, "--size", "12M"))
    os.chown("client", -1, 4711)  # The mirror cannot get that group.
    finish(start("cinnabar", "mirror", "client", "mirror"))
    assert finish(start(sys.executable, "-c", SERVICE, "kill"), -signal.SIGKILL) == b"1\n"
    assert finish(start(sys.executable, "-c", SERVICE, "close")) == b"2\n"
    finish(start("cinnabar", "grow", "server", "--size", "16M"))
    follower = start("cinnabar", "backup", "client", "backup", "--follow")
    follower.stdout.readline()
    follower.terminate()
    finish(follower)
    finish(start("cinnabar", "restore", "--from", "backup", "restored"))
    for pool in "server", "client", "restored":
        subprocess.run(["cinnabar", "check", pool], check=True)


@pytest.mark.parametrize("scheme", ["tcp://", ""])
def test_a_coordinator_recovers_from_a_kill(start, pool, build, scheme):
    if not shutil.which("cinnabar-node"):
        pytest.skip("this build lacks cinnabar serve")
    if not scheme and not (build / "engine/ipc/libcinnabar_ipc.a").exists():
        pytest.skip("this build lacks gRPC")
    pool.with_name("node.toml").write_text(
        f'id = 9\npool = "pool"\nlisten = "{scheme}127.0.0.1:0"\nmetrics = "127.0.0.1:0"\n'
        'health = "127.0.0.1:0"\nplain_text = true\n')
    for stop, code in (signal.SIGKILL, -signal.SIGKILL), (signal.SIGTERM, 0):
        node = start("cinnabar", "serve", "--config", "node.toml", "--json")
        assert b"address" in node.stdout.readline()
        node.send_signal(stop)
        finish(node, code)
