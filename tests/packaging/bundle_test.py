"""What the files of tools/bundle contain, and what it refuses. Usage: this file, BUILD, OUTPUT."""
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import unittest
import zipfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD, OUTPUT = pathlib.Path(sys.argv.pop(1)), pathlib.Path(sys.argv.pop(1))
(WHEEL,), (ARCHIVE,) = OUTPUT.glob("*.whl"), OUTPUT.glob("*-glibc_*.tar.gz")


class Contents(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.trees = folder / "wheel", folder / "archive"
        for file, tree, kind in zip((WHEEL, ARCHIVE), cls.trees, ("zip", "gztar")):
            shutil.unpack_archive(file, tree, kind)

    def test_every_library_has_its_licence_and_its_source(self):
        for tree in self.trees:
            (index,) = tree.rglob("licenses/INDEX.txt")
            rows = re.findall(r"^([a-z]\S+) \S+=\S+: (.*)$", index.read_text(), re.MULTILINE)
            named = {name for _, names in rows if names != "compiled in" for name in names.split()}
            self.assertEqual(named, {path.name for path in tree.rglob("bundled/*")})
            self.assertLessEqual({"libpmemobj1", "libexpected-dev"}, dict(rows).keys())
            for package, _ in rows:
                self.assertRegex((index.parent / f"{package}.txt").read_text(), "(?i)copyright")
            for name in "LICENSE", "common-licenses/Apache-2.0", "common-licenses/LGPL-2.1":
                self.assertTrue((index.parent / name).is_file(), name)

    def test_only_pmdk_keeps_its_names_and_the_platform_is_left_out(self):
        for tree in self.trees:
            names = {path.name for path in tree.rglob("bundled/*")}
            self.assertEqual({name for name in names if ".cinnabar-" not in name},
                             {"libpmem.so.1", "libpmemobj.so.1"})
            self.assertNotRegex(" ".join(names), r"\blib(c|m|resolv|gcc_s|stdc\+\+)\.so")

    def test_search_paths_are_relative_and_the_tag_covers_the_symbols(self):
        tagged = int(re.search(r"manylinux_2_(\d+)_" + platform.machine(), WHEEL.name)[1])
        for file in [path for tree in self.trees for pattern in ("*.so*", "bin/*")
                     for path in tree.rglob(pattern)]:
            said = subprocess.check_output(["objdump", "--private-headers", file], text=True)
            for places in re.findall(r"^ +R(?:UN)?PATH +(.*)", said, re.MULTILINE):
                self.assertRegex(places, r"^(\$ORIGIN[^:]*:?)+$", file)
            for minor in re.findall(r"GLIBC_2\.(\d+)", said):
                self.assertLessEqual(int(minor), tagged, file)

    def test_the_wheel_has_the_whole_package_and_both_have_all_programs(self):
        with zipfile.ZipFile(WHEEL) as wheel:
            self.assertLessEqual(
                {f"cinnabar_log/{path.name}"
                 for path in ROOT.glob("bindings/python/cinnabar_log/*.*")}, {*wheel.namelist()})
        for tree in self.trees:
            self.assertEqual({path.name for path in tree.rglob("bin/*")},
                             {path.name for path in BUILD.glob("tools/cli/cinnabar/cinnabar*")
                              if path.is_file() and os.access(path, os.X_OK)})

    def test_the_archive_is_one_folder_that_all_may_read(self):
        with tarfile.open(ARCHIVE) as archive:
            for member in archive:
                self.assertEqual(member.name.split("/")[0], ARCHIVE.name.removesuffix(".tar.gz"))
                self.assertEqual((member.uid, member.mode & 0o4), (0, 0o4), member.name)
                self.assertFalse(member.linkname.startswith("/") or member.name.endswith(".a"))


class Refusals(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def refused(self, build, message, **environment):
        done = subprocess.run(
            [ROOT / "tools/bundle", "--build", build, "--output", self.folder / "output"],
            env=os.environ | environment, capture_output=True, text=True)
        self.assertEqual((done.returncode, done.stdout), (1, ""))
        self.assertRegex(done.stderr, "tools/bundle: .*" + message)
        self.assertEqual(list(self.folder.glob("output/*")), [])

    def test_a_folder_that_is_no_build(self):
        self.refused(self.folder, "is no CMake build")

    def test_a_build_without_python(self):
        (self.folder / "cmake_install.cmake").touch()
        self.refused(self.folder, "-DCINNABAR_WITH_PYTHON=ON")

    def test_a_library_of_unknown_licence(self):
        folder = subprocess.check_output(["pkg-config", "--variable=libdir", "libpmem"], text=True)
        shutil.copy(pathlib.Path(folder.strip(), "libpmem.so.1"), self.folder)
        self.refused(BUILD, "libpmem.so.1 belongs to no Debian package",
                     LD_LIBRARY_PATH=str(self.folder))


if __name__ == "__main__":
    unittest.main()
