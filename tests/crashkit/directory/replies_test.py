"""cinnabar crash run --dir: a client's output counts from the reply that led to it."""
import shutil
import unittest

from directory_run import CHECK_PUTS, FULL, OK, PYTHON, VIOLATION, DirectoryRun, manual_example

PRELUDE = """
import fcntl, mmap, os, select, signal, socket, sys
def put():
    log = os.open("db/log", os.O_WRONLY | os.O_APPEND)
    os.write(log, b"put\\n")
    return log
def connected(kind):
    if kind == "pipe":
        one, other = os.pipe(), os.pipe()
        return (one[0], other[1]), (other[0], one[1])
    if kind == "tcp":
        listener = socket.create_server(("127.0.0.1", 0))
        client = socket.create_connection(listener.getsockname())
        pair = listener.accept()[0], client
    else:
        types = {"datagram": socket.SOCK_DGRAM, "unix": socket.SOCK_STREAM}
        pair = socket.socketpair(type=types[kind])
    return [(end.detach(),) * 2 for end in pair]
def serve(body):
    server, client = connected(sys.argv[1])
    if os.fork() == 0:
        for end in set(client):
            os.close(end)
        os.read(server[0], 9)
        body(server[1])
        os._exit(0)
    for end in set(server):
        os.close(end)
    os.write(client[1], b"put")
    return client[0]
def read_late(reply, count):
    select.select([finished[0]], [], [])
    os.read(reply, count)
def is_free(lock, file):
    try: lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError: return False
    return True
def acknowledge():
    os.write(1, b"stored\\n")
"""

# The client prints only when the server has finished. It finds that out with poll, which the tester
# takes for a delay.
LATE = """
finished, go = os.pipe(), os.pipe()
os.read(serve(lambda out: (%s, os.write(finished[1], b"1"), os.read(go[0], 1))), 2)
select.select([finished[0]], [], [])
acknowledge()
os.write(go[1], b"1")
"""

# The end of a pipe is the reply. The server does the first steps, and the client then the second.
END_OF_PIPE = """
reply, finished = os.pipe(), os.pipe()
server = os.fork()
if server == 0:
    log = put()
    %s
    os.write(finished[1], b"1")
    signal.pause()
%s
os.read(reply[0], 1)
select.select([finished[0]], [], [])
acknowledge()
os.kill(server, 9)
"""

# A child of the client reads the reply that follows the sync, and passes it on in memory.
SHARES_LATE = """
import ctypes
def anonymous():
    return mmap.mmap(-1, 1)
def of_file():
    return mmap.mmap(file, 1)
def of_system_v():
    libc = ctypes.CDLL(None)
    libc.shmat.restype = ctypes.POINTER(ctypes.c_ubyte)
    number = libc.shmget(0, 1, 0o600)
    memory = libc.shmat(number, None, 0)
    libc.shmctl(number, 0, None)  # It is removed with its last user.
    return memory
file = os.memfd_create("flag")
os.truncate(file, 1)
reply = serve(lambda out: (log := put(), os.write(out, b'OK'), os.fsync(log), os.write(out, b'OK'),
                           os.read(out, 1)))
os.read(reply, 2)
flag, go = %s(), os.pipe()
if os.fork() == 0:
    os.read(reply, 2)
    flag[0] = 1
    os.read(go[0], 1)
    os._exit(0)
while not flag[0]: pass
acknowledge()
os.write(go[1], b"1")
"""

# The server has a shared mapping, as a JVM has, and starts its own client.
CLIENT_OF_PARENT = """
file = os.memfd_create("flag")
os.truncate(file, 1)
memory = mmap.mmap(file, 1)
(request, out), (reply, ask) = connected(sys.argv[1])
if os.fork() == 0:
    os.dup2(reply, 0)
    os.dup2(ask, 9)
    os.dup2(file, 8)
    os.set_inheritable(8, True)
    os.execvp("sh", ["sh", "-c", "%s"])
os.read(request, 9)
log = put()
%s
os.wait()
"""

SEGMENT = """
import ctypes
libc = ctypes.CDLL(None)
libc.shmat.restype = ctypes.POINTER(ctypes.c_ubyte)
number = libc.shmget(0, 1, 0o600)
segment = libc.shmat(number, None, 0)
libc.shmctl(number, 0, None)  # It is removed with its last user.
os.environ["SEGMENT"] = str(number)
"""

# It learns of the sync from the memory of CLIENT_OF_PARENT, and has no mapping when it prints.
POLLING_CLIENT = """
import ctypes, mmap, os, sys
def by_mapping():
    with mmap.mmap(8, 1) as flag:
        while not flag[0]: pass
def by_reading():
    while not os.pread(8, 1, 0)[0]: pass
def by_segment():
    libc = ctypes.CDLL(None)
    libc.shmat.restype = ctypes.POINTER(ctypes.c_ubyte)
    flag = libc.shmat(int(os.environ["SEGMENT"]), None, 0o10000)  # SHM_RDONLY
    while not flag[0]: pass
    libc.shmdt(flag)
os.write(9, b"put")
os.read(0, 3)
globals()[sys.argv[1]]()
os.write(1, b"stored\\n")
"""

HTTP_SERVER = """
    import http.server, os, socketserver, sys
    log = os.open("db/log", os.O_WRONLY | os.O_APPEND)
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            os.write(log, b"put\\n")
            if sys.argv[1] == "after": os.fsync(log)
            self.wfile.write(b"HTTP/1.0 200 OK\\r\\nContent-Length: 3\\r\\n\\r\\nOK\\n")
            os.fsync(log)
            self.log_message("stored")
    server = socketserver.TCPServer(("127.0.0.1", 0), Handler)
    if os.fork(): sys.exit(print(server.server_address[1]))
    os.close(1)
    for _ in range(3): server.handle_request()
"""

ONE_REPLY_SERVER = """
    import os, socket
    client = socket.create_server("sock", family=socket.AF_UNIX).accept()[0]
    log = os.open("db/log", os.O_WRONLY)
    os.write(log, client.recv(9))
    client.send(b"OK")
    os.fsync(log)
    os._exit(0)
"""

SLOW_CLIENT = """
import os, socket, time
server = socket.socket(socket.AF_UNIX)
while server.connect_ex("sock"): time.sleep(0.01)
server.send(b"put")
server.recv(2)
time.sleep(0.1)
os._exit(0)
"""

ASYNCIO_CLIENT = """
    import asyncio
    async def main():
        reader, writer = await asyncio.open_unix_connection("sock")
        writer.write(b"GET /put HTTP/1.0\\r\\n\\r\\n")
        await reader.readuntil(b"OK\\n")
        print("stored")
    asyncio.run(main())
"""

NODE_CLIENT = """
    require("http").get({socketPath: "sock", path: "/put"},
                        reply => reply.resume().on("end", () => console.log("stored")));
"""


class Replies(DirectoryRun):
    def run_script(self, code, script, kind="unix", *options):
        (self.db / "log").write_text("")
        (self.top / "w.py").write_text(PRELUDE + script)
        return self.crash(code, f"{PYTHON} w.py {kind}", CHECK_PUTS, "--fixes", "0", *options)

    def test_a_reply_before_the_sync_is_found_and_one_after_it_is_clean(self):
        for kind in ("unix", "tcp", "pipe", "datagram"):
            for code, steps in ((VIOLATION, "os.write(out, b'OK'), os.fsync(log)"),
                                (OK, "os.fsync(log), os.write(out, b'OK')")):
                with self.subTest(kind=kind, steps=steps):
                    self.run_script(code, LATE % f"log := put(), {steps}", kind)

    def test_a_copy_before_the_request_hides_no_reply(self):
        for copy in ("shutil.copy('w.py', 'copy')", "os.splice(ends[0], out, 1)",
                     "os.copy_file_range(os.open('w.py', 0), out, 9)"):
            before = ("import shutil; ends = os.pipe(); os.write(ends[1], b'1')\n"
                      f"out = os.open('out', os.O_WRONLY | os.O_CREAT); {copy}")
            for code, steps in ((VIOLATION, "os.write(out, b'OK'), os.fsync(log)"),
                                (OK, "os.fsync(log), os.write(out, b'OK')")):
                with self.subTest(copy=copy, steps=steps):
                    self.run_script(code, before + LATE % f"log := put(), {steps}")

    def test_a_client_that_forwards_its_reply_is_named_as_a_limit(self):
        self.assertIn("forwards data", self.run_script(OK, """
pipe = os.pipe()
os.splice(serve(lambda out: (os.fsync(put()), os.write(out, b"OK"))), pipe[1], 2)
os.read(pipe[0], 2)
acknowledge()
"""))

    def test_a_copy_tells_what_its_source_knew(self):
        script = """
finished, later, go = os.pipe(), os.pipe(), os.pipe()
status, sink = (os.open(name, os.O_RDWR | os.O_CREAT) for name in ("status", "sink"))
os.read(serve(lambda out: (log := put(), os.write(out, b"OK"), os.fsync(log), os.write(%s, b"1"),
                           os.write(finished[1], b"1"), os.read(go[0], 1))), 2)
select.select([finished[0]], [], [])
%s
acknowledge()
os.write(go[1], b"1")
"""
        self.run_script(OK, script % ("status", "os.sendfile(sink, status, 0, 1)"))
        self.run_script(OK, script % ("later[1]", "os.splice(later[0], sink, 1)"))
        self.run_script(VIOLATION, script % ("later[1]", "os.sendfile(sink, status, 0, 1)"))

    def test_the_end_of_a_stream_is_a_reply(self):
        script = "os.read(serve(lambda out: (log := put(), %s)), 2); acknowledge()"
        self.run_script(OK, script % "os.fsync(log), os.close(out)")
        self.run_script(OK, script % "os.fsync(log)")
        self.run_script(OK, script % "os.fsync(log), os.kill(os.getpid(), 9)")
        self.run_script(OK, script % "os.fsync(log), signal.raise_signal(15)")
        self.run_script(VIOLATION, LATE % ("log := put(), os.close(out), os.fsync(log)"))

    def test_the_end_of_a_pipe_is_a_reply_whichever_process_closes_it_last(self):
        close = "os.close(reply[1])"
        for client in (close, f"select.select([finished[0]], [], []); {close}"):
            with self.subTest(client):
                self.run_script(OK, END_OF_PIPE % (f"os.fsync(log); {close}", client))
                self.run_script(VIOLATION, END_OF_PIPE % (f"{close}; os.fsync(log)", client))

    def test_only_the_writing_end_of_a_pipe_replies_at_an_exec(self):
        # The exec closes the writing end. The reading end is still open when `sync` exits.
        server = """os.set_inheritable(reply[0], True); os.dup2(finished[1], 9)
    os.execvp("sh", ["sh", "-c", "sync db/log; echo >&9; exec sleep 60"])"""
        client = "select.select([finished[0]], [], []); os.close(reply[1])"
        self.run_script(VIOLATION, END_OF_PIPE % (server, client))

    def test_what_the_client_does_not_see_hides_nothing(self):
        for later in ("os.write(out, b'bye')", "os.mkdir('status')", "os.kill(os.getpid(), 0)",
                      "os.write(finished[1], b'1'), os._exit(0)"):
            with self.subTest(later):
                script = LATE % f"log := put(), os.write(out, b'OK'), os.fsync(log), {later}"
                self.run_script(VIOLATION, script.replace("os.read(serve(", "read_late(serve("))

    def test_what_the_client_does_by_itself_hides_nothing(self):
        script = LATE % "log := put(), os.write(out, b'OK'), os.fsync(log)"
        for own in ("os.eventfd_write(e := os.eventfd(0), 1); os.eventfd_read(e)",
                    "socket.socket(socket.AF_UNIX).connect_ex('missing')",
                    "fcntl.flock(open('own', 'w'), fcntl.LOCK_EX)"):
            with self.subTest(own):
                self.run_script(VIOLATION, script.replace("acknowledge()", f"{own}; acknowledge()"))

    def test_a_line_of_the_server_hides_nothing_and_stays_whole(self):
        check = """f() { said=$(cat); case $said in *served*stored*done*) exit 3;;
            *stored*) grep -aq put "$1/log" || { echo "lost: $said."; exit 1; }; esac; }; f"""
        begin, end = "os.write(1, b'served')", "os.write(1, b' done\\n')"
        for code, steps in ((VIOLATION, f"os.write(out, b'OK'), os.fsync(log), {begin}, {end}"),
                            (OK, f"os.fsync(log), {begin}, os.write(out, b'OK'), {end}")):
            (self.db / "log").write_text("")
            self.write("w.py", PRELUDE + LATE % f"log := put(), {steps}")
            text = self.crash(code, f"{PYTHON} w.py unix", check, "--fixes", "0")
            self.assertEqual("lost: stored." in text, code == VIOLATION)

    def test_a_lock_tells_of_the_sync_and_the_verdict_says_so(self):
        for lock, ends in (("lockf", "fcntl.lockf(f, fcntl.LOCK_UN)"), ("flock", "f.close()"),
                           ("lockf", "os.kill(os.getpid(), 9)")):
            with self.subTest(ends):
                self.assertIn("a sync followed a reply", self.run_script(OK, f"""
mine = open('lock', 'w')
os.read(serve(lambda out: (fcntl.{lock}(f := open('lock', 'a'), fcntl.LOCK_EX), log := put(),
                           os.write(out, b'OK'), os.fsync(log), {ends}, os.read(out, 1))), 2)
while not is_free(fcntl.{lock}, mine): pass
acknowledge()"""))

    def test_the_server_of_the_manual_with_event_loops_as_clients(self):
        faulty = manual_example("server")[0].split("<<'END'\n")[1].split("END\n")[0]
        correct = faulty.replace("client.send", "os.fsync(log); client.send")
        self.write("client.py", ASYNCIO_CLIENT)
        self.write("client.js", NODE_CLIENT)
        for client in [f"{PYTHON} -u client.py"] + ["node client.js"] * bool(shutil.which("node")):
            for code, server in ((VIOLATION, faulty), (OK, correct)) * (20 if FULL else 1):
                with self.subTest(client=client, code=code):
                    (self.db / "log").write_text("")
                    self.write("server.py", server.replace("data/", "db/"))
                    self.crash(code, f"{PYTHON} server.py && {client}", CHECK_PUTS, "--fixes", "0")

    def test_it_can_be_switched_off(self):
        script = LATE % "log := put(), os.write(out, b'OK'), os.fsync(log)"
        self.assertIn("use --printed-only", self.run_script(VIOLATION, script))
        self.run_script(OK, script, "unix", "--printed-only")

    def test_a_client_that_learns_of_the_sync_in_another_way_is_no_false_alarm(self):
        for before, tells, learns in (
                ("pass", "os.write(out, b'OK')", "os.read(reply, 2)"),
                ("pass", "os._exit(0)", "os.wait()"),
                ("pass", "os.mkdir('flag')", "while not os.path.exists('flag'): pass"),
                ("pass", "os.mkdir('db/flag')", "while not os.path.exists('db/flag'): pass"),
                ("f = open('file', 'wb', 0)", "f.write(b'1')",
                 "while not os.stat('file')[6]: pass"),
                ("os.truncate('file', 1)", "os.truncate('file', 0)",
                 "while os.stat('file')[6]: pass"),
                ("f = os.open('one', os.O_RDWR | os.O_CREAT)", "os.write(f, b'1')",
                 "while not os.pread(f, 1, 0): pass"),
                ("f = os.open('two', os.O_RDWR | os.O_CREAT)", "os.write(f, b'1')",
                 "while not os.lseek(f, 0, os.SEEK_END): pass"),
                ("e = os.eventfd(0)", "os.eventfd_write(e, 1)", "os.eventfd_read(e)"),
                ("s = socket.socket(); s.bind(('127.0.0.1', 0))", "s.listen()",
                 "while socket.socket().connect_ex(s.getsockname()): pass"),
                ("s = socket.create_server(('127.0.0.1', 0))",
                 "socket.create_connection(s.getsockname())", "s.accept()"),
                ("m = mmap.mmap(-1, 1)", "m.write(b'1')", "while not m[0]: pass"),
                ("signal.pthread_sigmask(0, [10])", "os.kill(os.getppid(), 10)",
                 "signal.sigwait([10])")):
            with self.subTest(tells):
                self.run_script(OK, f"{before}\nreply = serve(lambda out: (log := put(), "
                                f"os.write(out, b'OK'), os.fsync(log), {tells}, os.read(out, 1)))\n"
                                f"os.read(reply, 2)\n{learns}\nacknowledge()")

    def test_memory_that_a_client_shares_only_after_its_request_is_no_false_alarm(self):
        for memory in "anonymous", "of_file", "of_system_v":
            with self.subTest(memory):
                self.run_script(OK, SHARES_LATE % memory)

    def test_a_shell_between_a_client_and_a_parent_with_shared_memory_lets_it_be_followed(self):
        client = "sh -c 'echo put >&9; read x; sleep 0.5; echo stored'; exit $?"
        for code, steps in ((VIOLATION, "os.write(out, b'OK\\n'); os.fsync(log)"),
                            (OK, "os.fsync(log); os.write(out, b'OK\\n')")):
            self.run_script(code, CLIENT_OF_PARENT % (client, steps))

    def test_what_a_client_has_learnt_in_shared_memory_outlasts_a_new_program(self):
        self.run_script(OK, "m = mmap.mmap(-1, 1)\n"
                        "reply = serve(lambda out: (log := put(), os.write(out, b'OK'), "
                        "os.fsync(log), m.write(b'1'), os.read(out, 1)))\n"
                        "os.read(reply, 2)\nwhile not m[0]: pass\n"
                        "os.execvp('echo', ['echo', 'stored'])")

    def test_a_new_program_may_reach_that_memory_again(self):
        self.write("client.py", POLLING_CLIENT)
        steps = "os.write(out, b'OK'); os.fsync(log); memory[0] = segment[0] = 1"
        for client in ("exec {} by_mapping", "exec {} by_reading", "exec {} by_segment",
                       "x=$({} by_mapping); echo $x"):
            with self.subTest(client):
                script = CLIENT_OF_PARENT % (client.format(f"{PYTHON} client.py"), steps)
                self.run_script(OK, SEGMENT + script)

    def test_so_may_it_map_a_file_that_the_server_writes(self):
        self.write("client.py", POLLING_CLIENT)
        steps = "os.write(out, b'OK'); os.fsync(log); os.pwrite(flag, b'1', 0)"
        script = CLIENT_OF_PARENT % (f"exec {PYTHON} client.py by_mapping 8<>flag", steps)
        self.run_script(OK, "flag = os.open('flag', os.O_RDWR | os.O_CREAT | os.O_TRUNC)\n"
                            "os.truncate(flag, 1)" + script)

    def test_so_may_the_process_that_has_mapped_it_first(self):
        self.write("client.py", POLLING_CLIENT)
        self.run_script(OK, """
os.dup2(os.memfd_create("flag"), 8)
os.truncate(8, 1)
memory = mmap.mmap(8, 1)
(request, out), (reply, ask) = connected(sys.argv[1])
if os.fork() == 0:
    os.write(out, b'1')
    os.read(request, 9)
    log = put()
    os.write(out, b'OK')
    os.fsync(log)
    memory[0] = 1
    os.close(ask)
    os.read(request, 1)
    os._exit(0)
os.read(reply, 1)
os.dup2(reply, 0)
os.dup2(ask, 9)
os.execv(sys.executable, [sys.executable, "client.py", "by_mapping"])
""")

    def test_a_look_at_a_mapped_file_hides_no_early_reply_to_another_client(self):
        for look in "os.pread(file, 1, 0)", "mmap.mmap(file, 1).close()":
            with self.subTest(look):
                self.run_script(VIOLATION, f"""
file, finished = os.memfd_create("statistics"), os.pipe()
os.truncate(file, 1)
reply = serve(lambda out: (memory := mmap.mmap(file, 1), log := put(), os.write(out, b'OK'),
                           os.fsync(log), os.write(finished[1], b'1'), os.read(out, 1)))
read_late(reply, 2)
{look}
acknowledge()""")

    def test_a_shell_that_reaps_the_server_unasked_hides_nothing(self):
        self.write("server.py", ONE_REPLY_SERVER)
        client = f"{PYTHON} -c '{SLOW_CLIENT}'"
        for shell in ("sh", "bash"):
            for code, waits in ((VIOLATION, ""), (OK, "wait;")):
                with self.subTest(shell=shell, waits=waits):
                    self.shell("rm -f sock; : > db/log")
                    script = f"{PYTHON} server.py & {client}; {waits} echo stored"
                    self.crash(code, [shell, "-ec", script], CHECK_PUTS, "--fixes", "0")

    def test_an_http_server_and_curl(self):
        self.write("server.py", HTTP_SERVER)
        for when, code in (("before", VIOLATION), ("after", OK)) * (20 if FULL else 1):
            (self.db / "log").write_text("")
            self.crash(code, f"port=$({PYTHON} server.py {when}); for n in 1 2 3; do "
                       'echo "$(curl -s --noproxy \\* 127.0.0.1:$port | cat)"; done', CHECK_PUTS)


if __name__ == "__main__":
    unittest.main()
