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
BLOCKS = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "engine/doc/INSTALL.md").read_text("utf-8"),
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
        """Every optional dependency is hidden."""
        finder = self.home / "pkg-config"
        finder.write_text(ONLY_REQUIRED)
        finder.chmod(0o755)
        said = self.run_script(
            PLAIN + "tests/release/exchange_pools build/tools/cli/cinnabar/cinnabar pools\n"
            "build/tools/cli/cinnabar/cinnabar bench force --quick --record-bytes 256\n",
            PKG_CONFIG_EXECUTABLE=finder, CINNABAR_CHART_JS="OFF", CMAKE_BUILD_TYPE="None",
            **{f"CMAKE_DISABLE_FIND_PACKAGE_{name}": "ON"
               for name in ("Python", "Python3", "GTest", "benchmark", "rapidcheck")})
        left_out = said.partition("Left out")[2].partition("\n--")[0]
        for part in "C API", "gRPC", "libpmemlog", "RocksDB", "Python", "man pages", "the tests":
            self.assertIn(part, left_out)


if __name__ == "__main__":
    unittest.main()
