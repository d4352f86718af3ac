"""Runs every shell block of INSTALL.md as it is written, in a copy of the source tree.

apt only simulates. A toolchain file turns off the optimisation of one build, and the other finds
the objects of tools/test in the compiler cache.
"""
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
BLOCKS = re.findall(r"^```sh\n(.*?)^```$",
                    (ROOT / "engine/doc/start/INSTALL.md").read_text("utf-8"),
                    re.MULTILINE | re.DOTALL)
(PLAIN,) = (block for block in BLOCKS if "cmake -B build" in block)
# The page names these for the command line.
ONLY_REQUIRED = """#!/bin/sh
case "$*" in *libpmemobj++* | *libpmemlog*) exit 1 ;; esac
case "$*" in
    --version | --help | *libpmem* | *tbb* | *libzstd* | *libxxhash*) exec pkg-config "$@" ;;
esac
exit 1
"""
# A library that pkg-config does not find is looked for by its CMake package.
OF_SERVE = "OpenSSL", "Protobuf", "prometheus-cpp", "spdlog", "tomlplusplus"
OPTIONAL = OF_SERVE + ("gRPC", "liburing", "PostgreSQL", "RocksDB", "SQLite3", "Python", "Python3",
                       "GTest", "benchmark", "rapidcheck")
SERVE_WITHOUT_GRPC = f"""
cmake -B build -DCINNABAR_WITH_GRPC=OFF \\
    {" ".join(f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=OFF" for name in OF_SERVE)}
cmake --build build -j "$(nproc)" --target cinnabar_program
PATH=$PWD/build/tools/cli/cinnabar:$PATH
cinnabar create 9.pool --size 16M --segment-size 64K
printf '%s\\n' 'id = 9' 'pool = "9.pool"' 'listen = "ipc://9"' 'plain_text = true' > 9.toml
timeout 60 cinnabar serve --config 9.toml --json > served &
until [ -s served ]; do kill -0 $!; sleep 0.1; done
cinnabar txn list --node ipc://9 --plain-text --json
kill $!
wait $!
cinnabar txn list --node unix:9 --plain-text || true
"""


class Page(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.clone = self.home / "clone"
        shutil.copytree(ROOT, self.clone, ignore=shutil.ignore_patterns(".git", "build", "build-*"))

    def run_script(self, script, **settings):
        (self.home / "settings.cmake").write_text(
            "".join(f'set({name} {value} CACHE STRING "")\n' for name, value in settings.items()))
        (self.home / "apt.conf").write_text('APT::Get::Simulate "true";\n')
        environment = {"XDG_CACHE_HOME": os.path.expanduser("~/.cache")} | os.environ | {
            "HOME": self.home, "APT_CONFIG": self.home / "apt.conf", "LANGUAGE": "en",
            "CMAKE_TOOLCHAIN_FILE": self.home / "settings.cmake"}
        done = subprocess.run(["bash", "-exc", 'sudo() { "$@"; }\n' + script], cwd=self.clone,
                              env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True)
        self.assertEqual(done.returncode, 0, done.stdout[-3000:])
        return done.stdout

    def test_debian(self):
        said = self.run_script("".join(block for block in BLOCKS if block != PLAIN))
        self.assertIn("durable at LSN 64", said)
        self.assertRegex(said, r"\nInst libcinnabar-dev |libcinnabar-dev is already the newest")
        self.assertTrue(os.access(self.clone / "build/examples/window_server", os.X_OK))

    def test_minimal(self):
        """Every optional dependency is hidden. Then `serve` gets its own, except gRPC."""
        finder = self.home / "pkg-config"
        finder.write_text(ONLY_REQUIRED)
        finder.chmod(0o755)
        said = self.run_script(
            PLAIN + "tests/release/exchange_pools build/tools/cli/cinnabar/cinnabar pools\n"
            "build/tools/cli/cinnabar/cinnabar bench force --quick --record-bytes 256\n",
            PKG_CONFIG_EXECUTABLE=finder, CINNABAR_CHART_JS="OFF", CMAKE_BUILD_TYPE="None",
            **{f"CMAKE_DISABLE_FIND_PACKAGE_{name}": "ON" for name in OPTIONAL})
        left_out = said.partition("Left out")[2].partition("\n--")[0]
        for part in "C API", "gRPC", "libpmemlog", "RocksDB", "Python", "man pages", "the tests":
            self.assertIn(part, left_out)
        said = self.run_script(SERVE_WITHOUT_GRPC)
        self.assertRegex(said, r'"transactions": ?\[\]')
        self.assertIn("'unix:9' needs gRPC", said)


if __name__ == "__main__":
    unittest.main()
