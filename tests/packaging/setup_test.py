"""tools/setup and tools/try on machines where packages are missing: whom that stops, and what is
installed. dpkg, apt and id are stand-ins here; nothing is installed."""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(sys.argv.pop(1))
STAND_INS = {
    # The package is the last word.
    "dpkg-query": '[ "$1" != -S ] || { [[ $MISSING != *postgresql* ]]; exit; }\n'
                  'case " $MISSING " in *" ${!#} "* | " all ") ;; *) printf installed ;; esac',
    "id": 'echo "$USER_NUMBER"',
    "sudo": '[ -n "$SUDO" ] && USER_NUMBER=0 "$@"',
    "apt-get": '[[ $USER_NUMBER = 0 && " $* " != *" $BROKEN "* ]] && echo "$*" >> "$SAID"',
    "apt-cache": '[ "$1" != pkgnames ] || { printf "clang-tidy-%s\\n" 9 22 14; exit; }\n'
                 'for name in "${@:2}"; do [[ $name == @($UNKNOWN|libpmemobj-cpp-dev) ]] ||\n'
                 'printf "%s:\\n  Candidate: 1\\n" "$name"; done',
    "service": 'echo "service $*" >> "$SAID"',
    "update-rc.d": 'echo "update-rc.d $*" >> "$SAID"',
    "cmake": 'echo "$*" > configured; exit 42',
    "etcd": "",
}
# No other program of this machine can be reached.
REAL = "awk", "dirname", "env", "grep", "nproc", "sed", "true", "wc"


class Setup(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="cinnabar-setup.")
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        for name, script in STAND_INS.items():
            (self.folder / name).write_text(f"#!/bin/bash\n{script}\n", encoding="utf-8")
            (self.folder / name).chmod(0o755)
        for name in REAL:
            (self.folder / name).symlink_to(shutil.which(name))
        (self.folder / "tools").mkdir()
        for name in "setup", "try":
            shutil.copy(ROOT / "tools" / name, self.folder / "tools")
        for name in "kernel", "libpmemobjcpp":  # These downloads fail.
            (self.folder / "tools" / name).symlink_to(shutil.which("false"))
        (self.folder / "libpmemobj++").mkdir()
        (self.folder / "libpmemobj++/pool.hpp").touch()

    def run_tool(self, code, *words, missing, root, **more):
        """What it says, and the package names that apt-get was told to install."""
        said = self.folder / "said"
        said.write_text("", encoding="utf-8")
        environment = os.environ | {
            "PATH": str(self.folder), "MISSING": missing, "SAID": str(said),
            "USER_NUMBER": "0" if root else "1000", "CINNABAR_LIBPMEMOBJCPP_DIR": str(self.folder)}
        done = subprocess.run(words, cwd=self.folder, env=environment | more, capture_output=True,
                              text=True, timeout=60)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        installed = [word for line in said.read_text(encoding="utf-8").splitlines()
                     if " install " in line and "--download-only" not in line
                     for word in line.split(" install ")[1].split()
                     if not word.startswith("-")]
        return done.stdout, installed

    def test_a_user_may_lack_what_only_some_tests_need(self):
        said, installed = self.run_tool(0, "tools/setup", root=False,
                                        missing="qemu-system-x86 chromium-headless-shell")
        self.assertIn("qemu-system-x86", said)
        self.assertIn("chromium-headless-shell", said)
        self.assertIn("skipped", said)
        self.assertEqual(installed, [])

    def test_a_user_may_not_lack_the_rest(self):
        said, installed = self.run_tool(1, "tools/setup", root=False, missing="cmake libgtest-dev")
        self.assertIn("missing: cmake libgtest-dev\n", said)
        self.assertIn("as root", said)
        self.assertEqual(installed, [])

    def test_root_has_everything_installed(self):
        installed = self.run_tool(0, "tools/setup", root=True,
                                  missing="cmake libgtest-dev qemu-system-x86 cpio")[1]
        self.assertEqual(installed, ["cmake", "libgtest-dev", "qemu-system-x86", "cpio"])

    def test_the_newest_clang_tidy_is_installed(self):
        missing = "clang-tidy-9 clang-tidy-14 clang-tidy-22"
        self.assertEqual(self.run_tool(0, "tools/setup", root=True, missing=missing)[1],
                         ["clang-tidy-22", "libclang-rt-22-dev"])
        self.assertIn("cannot install clang-tidy-22",
                      self.run_tool(0, "tools/setup", root=False, missing=missing)[0])

    def test_building_needs_no_tests(self):
        missing = "cmake libgtest-dev qemu-system-x86 liburing-dev"
        installed = self.run_tool(0, "tools/setup", "--build", root=True, missing=missing)[1]
        self.assertEqual(installed, ["cmake", "liburing-dev"])
        said = self.run_tool(0, "tools/setup", "--build", root=False, missing="libgtest-dev")[0]
        self.assertNotIn("libgtest-dev", said)

    def test_try_builds_and_does_not_test(self):
        said = self.run_tool(1, "tools/try", root=False, missing="all")[0]
        self.assertIn("cmake", said)
        for package in "qemu-system-x86", "libgtest-dev", "libbenchmark-dev", "chromium":
            self.assertNotIn(package, said)

    def test_try_installs_only_what_its_demonstration_needs(self):
        installed = self.run_tool(42, "tools/try", root=True, missing="all")[1]
        self.assertIn("libpmemobj-dev", installed)
        self.assertNotRegex(" ".join(installed), "grpc|proto|rocksdb|libpq|python|pybind")
        self.assertIn("libgrpc++-dev",
                      self.run_tool(42, "tools/try", "--all", root=True, missing="all")[1])

    def test_try_looks_for_grpc_only_with_all_and_then_keeps_it(self):
        def options(*words):
            self.run_tool(42, "tools/try", *words, root=True, missing="")
            return (self.folder / "configured").read_text("utf-8")
        self.assertIn("-DCINNABAR_WITH_GRPC=OFF -DCINNABAR_WITH_PYTHON=OFF", options())
        (self.folder / "build/try").mkdir(parents=True)
        (self.folder / "build/try/CMakeCache.txt").touch()
        self.assertIn("-DCINNABAR_WITH_GRPC=AUTO -DCINNABAR_WITH_PYTHON=AUTO", options("--all"))
        self.assertNotIn("CINNABAR_WITH", options())

    def test_only_a_bundle_and_the_tests_need_patchelf(self):
        for words in ["--bundle"], []:
            installed = self.run_tool(0, "tools/setup", *words, root=True, missing="patchelf")[1]
            self.assertEqual(installed, ["patchelf"])
        self.assertEqual(self.run_tool(42, "tools/try", "--all", root=True, missing="patchelf")[1],
                         [])

    def test_a_user_with_sudo_is_not_told_to_become_root(self):
        said, installed = self.run_tool(0, "tools/setup", root=False, missing="cmake", SUDO="yes")
        self.assertEqual(installed, ["cmake"])
        self.assertNotIn("root", said)

    def test_only_a_required_download_can_stop_it(self):
        (self.folder / "libpmemobj++/pool.hpp").unlink()
        missing = "cmake libpmemlog-dev liburing-dev"
        for fault in ({"UNKNOWN": "libpmemlog-dev", "BROKEN": "update"},
                      {"BROKEN": "libpmemlog-dev"}):
            said, installed = self.run_tool(42, "tools/try", root=True, missing=missing, **fault)
            self.assertEqual(installed, ["cmake", "liburing-dev"])
            self.assertRegex(said, "C API\n.*skipped: libpmemlog-dev")
        self.run_tool(1, "tools/try", root=True, missing=missing, BROKEN="cmake")

    def test_try_goes_on_to_the_build_without_dpkg(self):
        (self.folder / "dpkg-query").unlink()
        said, installed = self.run_tool(42, "tools/try", root=False, missing="all")
        self.assertIn("libpmemobj-dev", said)
        self.assertEqual(installed, [])

    def test_new_servers_are_disabled_and_existing_ones_are_left_alone(self):
        said = self.folder / "said"
        self.run_tool(0, "tools/setup", root=True, missing="cmake etcd-server")
        self.assertNotRegex(said.read_text(), "etcd|postgresql")
        (self.folder / "etcd").unlink()
        for code, broken in (0, ""), (1, "--no-remove etcd-server"):  # The download works.
            self.run_tool(code, "tools/setup", root=True, missing="etcd-server postgresql",
                          BROKEN=broken)
            for name in "etcd", "postgresql":
                self.assertIn(f"service {name} stop\nupdate-rc.d {name} disable", said.read_text())

    def test_words_it_does_not_know(self):
        self.run_tool(1, "tools/setup", "--everything", root=True, missing="cmake")


if __name__ == "__main__":
    unittest.main()
