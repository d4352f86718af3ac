"""Python programs as nodes: calls, failures, breadcrumbs, certificates, etcd and the examples."""
import asyncio
import concurrent.futures
import contextlib
import http.client
import http.server
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"
LINKS = os.environ["CINNABAR_LINKS"].split(",")


def soon(condition):
    until = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < until
        time.sleep(0.01)


class Store(cnb.LoggedState):
    def __init__(self):
        super().__init__("store")
        self.value = b""

    def apply(self, record):
        self.value, = record

    def save(self):
        return [[self.value]]

    def put(self, request):
        self.write(request.tid, "key", [request.payload])


@pytest.fixture
def closing():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start(closing):
    def start_node(number, *participants, **options):
        cnb.create(f"{number}.pool", pool_bytes=8 << 20, segment_bytes=64 << 10)
        node = closing.enter_context(cnb.RpcNode(
            f"{number}.pool", participants, id=number, plain_text="certificates" not in options,
            **options))
        if "peers" in options:
            node.wait_for(options["peers"], 60)
        return node
    return start_node


@pytest.fixture
def run(closing):
    def run_program(*words, **options):
        process = closing.enter_context(subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            text=True, **options))
        closing.callback(process.kill)
        return process
    return run_program


def value_at(node, store):
    return node.run_transaction(lambda tid: store.look_up(tid, "key", lambda _: store.value))


@pytest.mark.parametrize("scheme", ["", *(f"{link}://" for link in LINKS)])
def test_a_transaction_passes_through_a_handler_to_a_third_node(start, scheme):
    leaf = start(1, store := Store())
    leaf.handle("put", store.put)
    below = f"{scheme}localhost:{leaf.serve(scheme + 'localhost:0')}"
    middle = start(2, peers=below)
    middle.handle("pass", lambda request: middle.call(request.tid, below, "put", request.payload)
                  + bytearray(b"from %d" % request.caller))
    middle.serve(SERVER)
    client = start(3, peers=SERVER)
    with client.begin() as transaction:
        assert client.call(transaction.tid, SERVER, "pass", b"kept") == b"from 3"
    with pytest.raises(KeyError), client.begin() as transaction:
        client.call(transaction.tid, SERVER, "pass", b"dropped")
        raise KeyError
    assert value_at(leaf, store) == b"kept"


def test_a_handler_can_terminate_its_child_and_has_the_programs_mask(start):
    def stop_child(_):
        with subprocess.Popen(["sleep", "10"]) as child:
            child.terminate()
        return b"%d" % child.returncode

    server = start(1)
    server.handle("stop", stop_child)
    server.handle("blocks", lambda _: b"%d" % (
        signal.SIGTERM in signal.pthread_sigmask(signal.SIG_BLOCK, [])))
    server.serve(SERVER)
    client = start(2, peers=SERVER)
    for _ in range(10):
        assert client.call(None, SERVER, "stop") == b"%d" % -signal.SIGTERM
        assert client.call(None, SERVER, "blocks") == b"0"


def test_a_handlers_awaited_call_that_comes_back_is_part_of_it(start, closing):
    def increment(request):
        old = store.look_up(request.tid, "key", lambda own: own[-1][0] if own else store.value,
                            mode="exclusive")
        time.sleep(0.002)
        store.write(request.tid, "key", [old + b"x"])

    def twice(request):
        increment(request)
        asyncio.run(server.call_async(request.tid, "ipc://client", "back"))

    client = closing.enter_context(cnb.RpcNode(None, peers=SERVER, plain_text=True))
    client.handle("back", lambda request: client.call(request.tid, SERVER, "increment"))
    client.serve("ipc://client")
    server = start(1, store := Store(), peers="ipc://client")
    server.handle("increment", increment)
    server.handle("twice", twice)
    server.serve(SERVER)
    client.wait_for(SERVER, 60)
    with client.begin() as batch:
        for call in [client.start_call(batch.tid, SERVER, "twice") for _ in range(10)]:
            call.wait()
    assert value_at(server, store) == b"x" * 20


def test_notices_are_logged(start, caplog):
    caplog.set_level("INFO", "cinnabar_log")
    server = start(1)
    server.serve(SERVER)
    start(2, peers=SERVER).close()
    assert ("cinnabar_log", 20, "connected to node 1.1") in caplog.record_tuples
    soon(lambda: "lost node 2.1" in caplog.messages)


def raise_(error):
    raise error


async def coroutine():
    pass


def test_a_handler_that_would_not_run_is_refused(start):
    server = start(1)
    for handler in coroutine, lambda request: (yield):
        with pytest.raises(TypeError, match="the handler 'late' is .* would never run"):
            server.handle("late", handler)


@pytest.mark.parametrize("then, code, text", [
    (lambda: cnb.NotFound("returned"), "not_found", "returned"),
    (lambda: raise_(cnb.NotFound("raised")), "not_found", "raised"),
    (lambda: 1 / 0, "failed", "ZeroDivisionError"),
    (lambda: sys.exit(), "failed", "SystemExit"),
    (lambda: "text", "failed", "not a str"),
    (coroutine, "failed", "not a coroutine"),
    (lambda: bytes(101), "record_too_large", "101 bytes")])
def test_a_handler_that_fails_leaves_no_half(start, then, code, text):
    server = start(1, store := Store(), payload_bytes_max=100)
    server.handle("put", lambda request: store.put(request) or then())
    server.serve(SERVER)
    client = start(2, peers=SERVER)
    transaction = client.begin()
    with pytest.raises(cnb.Error, match=text) as raised:
        client.call(transaction.tid, SERVER, "put", b"new")
    assert raised.value.code == code
    with pytest.raises(cnb.Aborted):
        transaction.commit()
    assert value_at(server, store) == b""


def test_calls_run_in_parallel_and_a_signal_ends_a_wait(start):
    server, meeting, gate, requests = start(1), threading.Barrier(5), threading.Event(), []
    server.handle("meet", lambda request: requests.append(request) or b"%d" % meeting.wait(60))
    server.handle("block", lambda _: os.kill(os.getpid(), signal.SIGINT) or b"%d" % gate.wait(60))
    server.serve(SERVER)
    client = start(2, peers=SERVER)
    calls = [client.start_call(None, SERVER, "meet") for _ in range(5)]
    assert sorted(int(call.wait()) for call in calls) == [0, 1, 2, 3, 4]
    with pytest.raises(cnb.Closed):
        requests[0].client()
    with pytest.raises(KeyboardInterrupt):
        client.call(None, SERVER, "block")
    gate.set()
    with pytest.raises(cnb.NotFound, match="no handler named"):
        client.call(None, SERVER, "unknown")


def test_a_signal_and_a_timeout_end_the_wait_for_room(start):
    server, gate = start(1), threading.Event()
    server.handle("block", lambda _: b"%d" % gate.wait(120))
    server.serve(SERVER)
    client = start(2, peers=SERVER)
    calls = [client.start_call(None, SERVER, "block") for _ in range(256)]
    with pytest.raises(cnb.TimedOut):
        client.start_call(None, SERVER, "block", timeout=0.25)
    with pytest.raises(KeyboardInterrupt):
        threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT)).start()
        client.start_call(None, SERVER, "block")
    gate.set()
    assert {call.wait() for call in calls} == {b"1"}


@pytest.mark.parametrize("link", LINKS)
def test_a_forked_child_neither_ends_nor_keeps_what_its_parent_serves(start, run, link):
    server = run(sys.executable, "-c", f"""if True:
        import cinnabar_log, os, sys
        node = cinnabar_log.RpcNode(None, plain_text=True)
        node.handle("echo", lambda request: request.payload)
        print(node.serve("{link}://127.0.0.1:0"), flush=True)
        sys.stdin.readline()
        if os.fork() == 0:
            sys.exit()
        status = os.wait()[1]
        if os.fork() != 0:
            print(status, flush=True)
        sys.stdin.read()""")
    address = f"{link}://127.0.0.1:{int(server.stdout.readline())}"
    client = start(2, peers=address)
    print(file=server.stdin, flush=True)
    assert server.stdout.readline() == "0\n"
    assert client.call(None, address, "echo", b"still") == b"still"
    server.kill()
    server.wait()
    start(1).serve(address)


def test_bad_options_are_named():
    for options, text in (({}, "plain"), ({"plain_text": True, "peers": "tcp://x"}, "tcp://x"),
                          ({"peer_identities": {"a:1": "node/1"}}, "not in peers"),
                          ({"plain_text": True, "payload_bytes_max": 0}, "at least 1")):
        with pytest.raises(cnb.InvalidArgument, match=text):
            cnb.RpcNode(None, **options)
    with cnb.RpcNode(None, plain_text=True, peers=SERVER) as node:
        with pytest.raises(cnb.TimedOut, match="no node answers"):
            node.wait_for(SERVER, 0.25)
        with pytest.raises(cnb.Unavailable):
            node.call(None, SERVER, "any")


@pytest.mark.parametrize("link", LINKS)
def test_the_breadcrumbs_of_a_killed_client_are_reclaimed(start, run, link):
    server, reclaimed, child = start(1), threading.Event(), run("sleep", "600")

    def hold(request):
        held = cnb.Breadcrumbs(server, request.client())
        held.user("last", reclaimed.set)
        held.reclaim(early := held.temporary_file("."))
        assert not os.path.exists(early.what)
        held.child_process(child.pid)
        return held.temporary_file(".").what.encode()

    server.handle("hold", hold)
    address = f"{link}://localhost:{server.serve(link + '://localhost:0')}"
    client = run(sys.executable, "-c", f"""if True:
        import cinnabar_log, sys
        node = cinnabar_log.RpcNode(None, peers={address!r}, plain_text=True)
        node.wait_for({address!r}, 60)
        print(node.call(None, {address!r}, "hold").decode(), flush=True)
        sys.stdin.read()""")
    path = pathlib.Path(client.stdout.readline().strip())
    assert path.is_file() and not reclaimed.is_set()
    client.kill()
    assert reclaimed.wait(60)
    assert not path.exists() and not os.path.exists(f"/proc/{child.pid}")


def test_certificates_prove_who_answers(start):
    for number in 1, 2, 3:
        subprocess.run(
            f"openssl req -x509 -newkey ec -pkeyopt group:P-256 -nodes -subj /CN={number} -addext "
            f"subjectAltName=URI:cinnabar://node/{number} -keyout {number}.key -out {number}.pem "
            f"&& cat {number}.pem >>all", shell=True, check=True, capture_output=True)
    files = {one: cnb.Certificates(pathlib.Path("all"), f"{one}.pem", f"{one}.key")
             for one in (1, 2, 3)}
    server = start(1, certificates=files[1])
    server.handle("echo", lambda request: request.payload)
    server.serve(SERVER)
    client = start(2, certificates=files[2], peers=SERVER, peer_identities={SERVER: "node/1"})
    assert client.call(None, SERVER, "echo", b"sealed") == b"sealed"
    cnb.create("3.pool")
    with cnb.RpcNode("3.pool", id=3, certificates=files[3], peers=SERVER,
                     peer_identities={SERVER: "node/7"}) as misled:
        def names_the_identity():
            with pytest.raises(cnb.Unavailable) as raised:
                misled.call(None, SERVER, "echo")
            return "instead of cinnabar://node/7" in str(raised.value)
        soon(names_the_identity)


def test_etcd_holds_the_decision(start, run):
    host = "127." + ".".join(str(random.SystemRandom().randrange(1, 255)) for _ in range(3))
    url, peer = f"http://{host}:23790", f"http://{host}:23800"
    clean = {"PATH": os.environ["PATH"], "ETCD_UNSUPPORTED_ARCH": "arm64"}
    run("etcd", "--data-dir=etcd", f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=default={peer}", stderr=subprocess.DEVNULL, env=clean)
    etcdctl = ["etcdctl", f"--endpoints={url}", "--dial-timeout=60s", "--command-timeout=60s"]
    subprocess.run([*etcdctl, "endpoint", "health"], check=True, capture_output=True, env=clean)
    etcd = cnb.Etcd([url], prefix="ore")
    server = start(1, store := Store(), etcd=etcd)
    server.handle("put", store.put)
    server.serve(SERVER)
    client = start(2, peers=SERVER, etcd=etcd)
    client.run_transaction(lambda tid: client.call(tid, SERVER, "put", b"decided"))
    assert value_at(server, store) == b"decided"
    watch = run(*etcdctl, "watch", "--rev=1", "--prefix", "ore/commit/2/", env=clean)
    assert watch.stdout.readline() == "PUT\n"


ZEROS = f"""if True:
    import sys, cinnabar_log
    node = cinnabar_log.RpcNode(None, plain_text=True)
    node.handle("zeros", lambda request: bytes(int(request.payload[:20])))
    node.serve("{SERVER}")
    sys.stdin.read()"""


def test_start_call_does_not_wait_for_a_peer_that_reads_nothing(start, run):
    server = run(sys.executable, "-c", ZEROS)
    client = start(1, peers=SERVER)
    server.send_signal(signal.SIGSTOP)
    os.waitpid(server.pid, os.WUNTRACED)
    call = client.start_call(None, SERVER, "zeros", b"3".ljust(16 << 20))
    server.send_signal(signal.SIGCONT)  # Had it waited, the session would have ended.
    assert call.wait() == bytes(3)


def test_a_reply_without_memory_fails_only_its_own_call(run):
    run(sys.executable, "-c", ZEROS)
    caller = f"""if True:
        import re, resource, cinnabar_log
        node = cinnabar_log.RpcNode(None, peers="{SERVER}", plain_text=True)
        node.wait_for("{SERVER}", 60)
        used = int(re.search("VmData:(.*)kB", open("/proc/self/status").read())[1]) << 10
        resource.setrlimit(resource.RLIMIT_DATA, (used + (40 << 20), resource.RLIM_INFINITY))
        try:
            node.call(None, "{SERVER}", "zeros", b"%d" % (60 << 20))
        except (cinnabar_log.Error, MemoryError) as error:
            print("out of memory" in str(error), node.call(None, "{SERVER}", "zeros", b"1"))
        node.close()"""
    assert subprocess.check_output([sys.executable, "-c", caller]) == b"True b'\\x00'\n"


def test_a_program_of_the_log_alone_loads_no_library_of_the_nodes():
    program = """if True:
        import cinnabar_log, re
        def loaded():
            return re.findall("libgrpc|libpq|libssl|libucp", open("/proc/self/maps").read())
        cinnabar_log.Node(None).begin().commit()
        before = loaded()
        cinnabar_log.RpcNode(None, plain_text=True)
        node = cinnabar_log.RpcNode(None, plain_text=True)
        node.serve("tcp://127.0.0.1:0")
        direct = "libgrpc" in loaded()
        node.serve("127.0.0.1:0")
        print(before, direct, "libgrpc" in loaded(), "libucp" in loaded())"""
    said = subprocess.check_output([sys.executable, "-c", program])
    assert said == b"[] False True False\n"


def test_the_plugin_has_no_second_copy_of_a_variable_of_the_engine():
    def variables(file):
        lines = subprocess.check_output(["objdump", "-tC", file], text=True).splitlines()
        return {line.split(maxsplit=1)[1].split("\t")[1][17:].strip() for line in lines
                if " cinnabar::" in line and any(f" {part}\t" in line for part in
                                                 (".bss", ".data", ".tbss", ".tdata"))}
    module = pathlib.Path(cnb._native.__file__)
    assert "cinnabar::before_blocking" in variables(module)
    twice = variables(module) & variables(module.with_name("_rpc_plugin.so"))
    # Each library may have its own stock of free memory.
    assert not {name for name in twice if "cinnabar::Recycling<" not in name}


def test_the_transfer_is_whole_after_kills_and_speaks_with_cpp(source, build, run):
    python = sys.executable, source / "bindings/examples/transfer.py"
    assert len(python[1].read_text().splitlines()) <= 35
    bank = run(*python, "bank")
    assert subprocess.check_output(python) == b"90 here, 110 at the bank\n"
    for place in "send prepare", "send ended":
        killed = subprocess.run(python, env={**os.environ, "CINNABAR_CRASH_AT": place})
        assert killed.returncode == -signal.SIGKILL
    bank.kill()
    bank.wait()
    run(build / "bindings/examples/example_transfer", "bank")
    assert subprocess.check_output(python) == b"70 here, 130 at the bank\n"


def test_coral_spares_the_origin_and_forgets_a_killed_node(source, run, closing):
    example, asked = source / "bindings/examples/coral.py", []
    assert len(example.read_text().splitlines()) <= 200

    class Origin(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            time.sleep(0.2)  # The other nodes ask meanwhile.
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"content of " + self.path.encode())

    def get(port, path):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as link:
            link.request("GET", path)
            return link.getresponse().read()

    def holders():
        return {holder for port in ports.values()
                for holder in json.loads(get(port, "/.pointers")).get("/ore", [])}

    origin = closing.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Origin))
    threading.Thread(target=origin.serve_forever).start()
    closing.callback(origin.shutdown)
    addresses = [f"ipc://{number}.socket" for number in range(8)]
    nodes = {address: run(sys.executable, example, f"127.0.0.1:{origin.server_port}", address,
                          *addresses, stderr=subprocess.DEVNULL) for address in addresses}
    ports = {address: int(node.stdout.readline()) for address, node in nodes.items()}
    with concurrent.futures.ThreadPoolExecutor(16) as clients:
        bodies = set(clients.map(lambda port: get(port, "/ore"), 125 * [*ports.values()]))
    assert bodies == {b"content of /ore"} and 1 <= len(asked) <= 2
    indexes = {address: json.loads(get(port, "/.pointers"))["/ore"]
               for address, port in ports.items() if b"/ore" in get(port, "/.pointers")}
    assert holders() == set(addresses) and len(indexes) > 1

    victim = next(one for address, index in indexes.items() for one in index if one != address)
    nodes[victim].kill()
    del ports[victim]
    soon(lambda: victim not in holders())
    assert {get(port, "/coal") for port in ports.values()} == {b"content of /coal"}
    assert asked.count("/coal") == 1


def test_calls_and_their_commit_are_awaited(start):
    store, all_arrived = Store(), threading.Barrier(10, timeout=50)
    server = start(2, store)
    server.handle("put", store.put)
    server.handle("meet", lambda request: (all_arrived.wait(), request.payload)[1])
    server.serve(SERVER)
    client = start(1, peers=SERVER)

    async def main():
        words = [b"%d" % number for number in range(10)]
        calls = [client.call_async(None, SERVER, "meet", word) for word in words]
        assert await asyncio.gather(*calls) == words
        async with client.begin() as transaction:
            await client.call_async(transaction.tid, SERVER, "put", b"awaited")
        assert transaction.outcome is cnb.Outcome.COMMITTED

    asyncio.run(main())
    soon(lambda: store.value == b"awaited")
