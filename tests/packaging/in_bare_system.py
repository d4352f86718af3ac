"""Uses the wheel and the archive of tools/bundle, as a user of a system that has only Python.

They are in the folder of this file, with programs in C that were built against the archive.
"""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

HERE = pathlib.Path(__file__).resolve().parent

TWO_NODES = """
import sys, cinnabar_log as cnb
class Stock(cnb.LoggedState):
    place = None
    def apply(self, record): self.place = record[0]
    def save(self): return [[self.place]] if self.place else []
address = sys.argv[1]
for name in "stock.pool", "till.pool":
    cnb.create(name, pool_bytes=16 << 20, exist_ok=True)
with cnb.RpcNode("stock.pool", [stock := Stock("stock")], plain_text=True) as server:
    server.handle("move", lambda request: stock.write(request.tid, b"ore", [request.payload]))
    address = address[:-1] + str(server.serve(address))
    with cnb.RpcNode("till.pool", id=2, peers=[address], plain_text=True) as till:
        till.wait_for(address)
        with till.begin() as sale:
            till.call(sale.tid, address, "move", address.encode())
        till.drain()
with cnb.Node("stock.pool", [stock := Stock("stock")]):
    assert stock.place == address.encode()
"""
KILLED_WRITER = """
import os, cinnabar_log as cnb
cnb.create("ore.pool")
log = cnb.Log("ore.pool")
log.stream("orders", create=True).append(b"ten tons")
os.kill(os.getpid(), 9)
"""
EMULATED_WRITER = """
import cinnabar_log as cnb
with cnb.Log("ore.pool", cnb.Options(emulate="cache_line")) as log:
    print(log.stream("orders").append(b"ten tons"))
"""
READER = """
import cinnabar_log as cnb
with cnb.Log("ore.pool") as log:
    print([record.payload for record in log.stream("orders")])
"""
# Prints the libraries from outside the environment that the package has added to the process.
ADDED_LIBRARIES = """
import sys
def libraries(): return {line.split(maxsplit=5)[-1].strip() for line in open("/proc/self/maps")}
before = libraries()
import cinnabar_log
cinnabar_log.RpcNode(None, plain_text=True).serve("unix:socket")
print(*(name for name in libraries() - before if ".so" in name and not name.startswith(sys.prefix)))
"""


def run(*command, code=0, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, **options)
    assert done.returncode == code, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


class Programs:
    """The tests of the programs, which both files have. `prefix` has a space in its path."""

    @classmethod
    def new_prefix(cls):
        folder = cls.enterClassContext(tempfile.TemporaryDirectory(dir="/var/tmp"))
        return pathlib.Path(folder, "my tools")

    def setUp(self):
        folder = self.enterContext(tempfile.TemporaryDirectory(dir="/var/tmp"))
        self.enterContext(contextlib.chdir(folder))
        self.cinnabar = pathlib.Path("link").absolute()
        self.cinnabar.symlink_to(self.prefix / "bin/cinnabar")

    def create_pool(self):
        run(self.cinnabar, "create", "ore.pool", "--size", "16M")
        run(self.cinnabar, "stream", "add", "ore.pool", "orders")

    def crash_run(self, *words, code):
        return run(self.cinnabar, "crash", "run", "--image-dir", tempfile.mkdtemp(dir="."),
                   "--seconds=1", "--recover-cmd", "sh check", *words, code=code)

    def test_the_system_is_bare(self):
        self.assertIsNone(shutil.which("cc"))
        self.assertNotRegex(run("/sbin/ldconfig", "-p"), "libpmem|libtbb|libprotobuf|libgrpc")

    def test_append_and_recover(self):
        self.create_pool()
        with subprocess.Popen(
                [self.cinnabar, "append", "ore.pool", "--stream=orders", "--force=every", "--ack"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as writer:
            writer.stdin.write(b"tin\n")
            self.assertTrue(writer.stdout.readline())
            # Python ignores SIGPIPE, and the wheel's command must not pass that on.
            status = pathlib.Path(f"/proc/{writer.pid}/status").read_text()
            writer.kill()
        self.assertFalse(int(status.split("SigIgn:")[1].split()[0], 16) >> signal.SIGPIPE - 1 & 1)
        run(self.cinnabar, "append", "ore.pool", "--stream=orders", input="lead\n")
        self.assertEqual(run(self.cinnabar, "dump", "ore.pool", "--stream=orders"), "tin\nlead\n")

    def test_every_program_starts_and_its_exit_code_arrives(self):
        for verb in "crash", "simulate", "serve", "txn":
            run(self.cinnabar, verb, "--help")
        run(self.cinnabar, "check", "missing.pool", code=2)

    def test_bench_device(self):
        self.assertTrue(json.loads(run(self.cinnabar, "bench", "device", ".", "--seconds", "0.2",
                                       "--json")))

    def test_crash_run_dir(self):
        pathlib.Path("check").write_text('! read -r _ || grep -q ore "$1/note"')
        for name, sync, code in ("wrong", "true", 8), ("right", "sync right/note right", 0):
            os.mkdir(name)
            self.crash_run("--dir", name, "--", "sh", "-c",
                           f"echo ore > {name}/note; {sync}; echo done", code=code)

    def test_crash_run_file_preloads_its_library(self):
        pathlib.Path("mapped").write_bytes(bytes(4096))
        pathlib.Path("check").write_text('! read -r _ || grep -q ore "$1"')
        for flush, code in ("pass", 8), ("memory.flush()", 0):
            self.crash_run(
                "--file", "mapped", "--", sys.executable, "-uc",
                "import mmap; file = open('mapped', 'r+b'); memory = mmap.mmap(file.fileno(), 0);"
                f"memory.flush(); memory[:3] = b'ore'; {flush}; print('done')", code=code)
            pathlib.Path("mapped").write_bytes(bytes(4096))


class Archive(Programs, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.prefix = cls.new_prefix()
        run("tar", "-xf", *HERE.glob("*.tar.gz"), "-C", cls.prefix.parent)
        next(cls.prefix.parent.iterdir()).rename(cls.prefix)

    def run_c(self, name):
        (library,) = self.prefix.rglob("libcinnabar.so.0")
        return run(HERE / "build" / name, env={"LD_LIBRARY_PATH": str(library.parent)})

    def test_the_c_library(self):
        self.assertEqual(self.run_c("consumer"), "durable at LSN 64\n")
        self.assertEqual(self.run_c("by_pkg_config"), "durable at LSN 192\n")

    def test_commit_between_two_nodes(self):
        self.run_c("node_consumer")

    def test_nothing_but_the_platform_comes_from_the_system(self):
        for file in *self.prefix.glob("bin/*"), *self.prefix.rglob("*.so"):
            for line in run("ldd", file).splitlines():
                if str(self.prefix) not in line:
                    self.assertRegex(line, r"vdso|ld-linux|lib(c|m|resolv|gcc_s|stdc\+\+)\.so")


class Wheel(Programs, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.prefix = cls.new_prefix()
        cls.python = cls.prefix / "bin/python"
        run(sys.executable, "-m", "venv", cls.prefix)
        run(cls.python, "-m", "pip", "install", "--no-index", *HERE.glob("*.whl"))

    def test_the_package_recovers(self):
        run(self.python, "-c", KILLED_WRITER, code=-signal.SIGKILL)
        self.assertEqual(run(self.python, "-c", READER), "[b'ten tons']\n")

    def test_commit_between_two_nodes(self):
        for address in "tcp://127.0.0.1:0", "127.0.0.1:0":  # The second loads the gRPC plug-in.
            run(self.python, "-c", TWO_NODES, address)

    def test_the_package_finds_the_program(self):
        run(self.python, "-c",
            "from cinnabar_log import bench; bench.run('device', '.', seconds=0.1)")

    def test_nothing_but_the_platform_comes_from_the_system(self):
        for name in run(self.python, "-c", ADDED_LIBRARIES).split():
            self.assertRegex(name, r"/lib-dynload/|/lib(c|m|resolv|gcc_s|stdc\+\+)\.so")

    def test_python_keeps_its_own_openssl_in_either_order(self):
        ours = "import cinnabar_log; cinnabar_log.RpcNode(None, plain_text=True).close()"
        theirs = "import ssl; ssl.create_default_context()"
        for first, second in (ours, theirs), (theirs, ours):
            maps = run(self.python, "-c", f"{first}; {second}; print(*open('/proc/self/maps'))")
            self.assertRegex(maps, r" /usr/lib/\S+/libssl\.so")
            self.assertRegex(maps, r"/bundled/libssl\.so")

    def test_the_crash_tester_follows_the_bundled_pmdk(self):
        self.create_pool()
        pathlib.Path("check").write_text('! read -r _ || grep -q "ten tons" "$1"')
        self.crash_run("--file", "ore.pool", "--", self.python, "-uc", EMULATED_WRITER, code=0)

    def test_another_layout(self):
        pip = self.python, "-m", "pip"
        run(*pip, "install", "--no-index", "--target", "target", *HERE.glob("*.whl"))
        run("target/bin/cinnabar", "create", "ore.pool", env={"PYTHONPATH": "target"})


if __name__ == "__main__":
    unittest.main()
