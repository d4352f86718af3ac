"""Runs tools/lint in a small project of its own: each linter is applied to the right files."""
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

LINT = pathlib.Path(__file__).resolve().parents[2] / "tools/lint"
PROJECT = """cmake_minimum_required(VERSION 3.25)
project(small CXX)
add_custom_target(cinnabar_generated_sources)
file(GLOB batched engine/batched_*.cpp)
add_library(small engine/old.cpp ${batched})
"""
NULL_AS_ZERO = "inline int* none() { return 0; }\n"
UNTYPED = "def same(value):\n    return value\n"


def failed(done):
    return {re.sub(r"(?<=clang-tidy)-\d+", "", line.removeprefix("FAILED: "))
            for line in done.stdout.splitlines() if line.startswith("FAILED: ")}


class Lint(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="cinnabar-lint.")
        self.addCleanup(folder.cleanup)
        self.root = pathlib.Path(folder.name, "clone")
        self.write({"CMakeLists.txt": PROJECT, "engine/old.cpp": NULL_AS_ZERO,
                    "engine/old.hpp": NULL_AS_ZERO,
                    "tools/lint_exempt.txt": "# Exempt:\nengine/ old.cpp old.hpp\n"
                                             "tools/ lint lint_cache.py\n"})
        shutil.copy(LINT, self.root / "tools/lint")
        shutil.copy(LINT.with_name("lint_cache.py"), self.root / "tools")
        shutil.copy(LINT.parents[1] / ".clang-tidy", self.root)

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def lint(self, *arguments):
        return subprocess.run([self.root / "tools/lint", *arguments], cwd=self.root,
                              capture_output=True, text=True,
                              env=os.environ | {"XDG_CACHE_HOME": str(self.root.parent)})

    def test_new_files_are_checked_and_old_ones_are_not(self):
        self.write({"engine/alone.hpp": NULL_AS_ZERO,
                    "engine/pair.hpp": NULL_AS_ZERO, "engine/pair.cpp": '#include "pair.hpp"\n',
                    "engine/clean.cpp": '#include "old.hpp"\n',
                    "tests/new_test.cpp": NULL_AS_ZERO,
                    "tests/unused_test.py": "import os\n", "tests/untyped_test.py": UNTYPED,
                    "tools/untyped.py": UNTYPED, "tools/script": "#!/bin/bash\nrm $1\n"})
        done = self.lint()
        self.assertEqual(failed(done), {
            "clang-tidy engine/alone.hpp", "clang-tidy engine/pair.cpp",
            "clang-tidy tests/new_test.cpp", "flake8 tests/unused_test.py",
            "mypy tools/untyped.py", "shellcheck tools/script"}, done)
        self.assertEqual(done.returncode, 1)

    def test_checking_the_files_of_a_target_as_one_loses_no_finding(self):
        clean = {"engine/batched_a.cpp": "int first() { return 1; }\n",
                 "engine/batched_b.cpp": '#include "old.hpp"\n', "engine/alone.hpp": ""}
        self.write(clean)
        self.assertEqual(self.lint().stdout,
                         "lint: 3 checks, 0 with findings, 0 remembered as clean\n")
        for name, text in (("engine/alone.hpp", NULL_AS_ZERO),
                           ("engine/batched_b.cpp", "namespace n { int f(); }\nusing n::f;\n")):
            self.write({**clean, name: text})
            self.assertEqual(failed(self.lint()), {f"clang-tidy {name}"}, text)

    def test_the_analyser_runs_alone_and_only_on_request(self):
        self.write({"engine/batched_a.cpp": NULL_AS_ZERO,
                    "engine/batched_b.cpp": "int f() { int* p = nullptr; return *p; }\n"})
        self.assertEqual(failed(self.lint()), {"clang-tidy engine/batched_a.cpp"})
        self.assertEqual(failed(self.lint("--analyser")), {"clang-tidy engine/batched_b.cpp"})

    def test_a_clean_result_is_remembered_until_something_that_it_depends_on_changes(self):
        clean = {name: (self.root / name).read_text()
                 for name in (".clang-tidy", "tools/lint_exempt.txt")}
        clean |= {"CMakeLists.txt": PROJECT + "include_directories(tests bench)\n",
                  "bench/switch.inc": "",
                  "engine/batched_a.cpp": '#include "old.hpp"\n#include "switch.inc"\nint f();\n'
                                          "#ifdef ON\nint* other() { return 0; }\n#endif\n"}
        self.write(clean)
        self.assertIn("0 with findings, 0 remembered", self.lint().stdout)
        shutil.rmtree(self.root / "build")
        self.root = self.root.rename(self.root.with_name("another"))
        self.assertIn("1 checks, 0 with findings, 1 remembered", self.lint().stdout)
        for name, text in (
                ("bench/switch.inc", "#define ON\n"),
                ("bench/switch.inc", "#define ON\n"),  # A finding is not remembered.
                ("CMakeLists.txt", clean["CMakeLists.txt"] + "add_compile_definitions(ON)\n"),
                (".clang-tidy", "Checks: modernize-use-trailing-*\nWarningsAsErrors: '*'\n"),
                ("tools/lint_exempt.txt", "engine/ old.cpp\ntools/ lint lint_cache.py\n"),
                ("tests/switch.inc", "#define ON\n")):
            self.write({**clean, name: text})
            self.assertIn("clang-tidy engine/batched_a.cpp", failed(self.lint()), name)

    def test_without_findings_the_exit_code_is_zero(self):
        self.write({"tests/untyped_test.py": UNTYPED})
        self.assertEqual(self.lint().returncode, 0)

    def test_a_moved_file_must_be_moved_in_the_list(self):
        (self.root / "engine/old.hpp").rename(self.root / "engine/moved.hpp")
        done = self.lint()
        self.assertEqual(done.returncode, 1)
        self.assertIn("do not exist: engine/old.hpp", done.stderr)

    def test_a_file_that_does_not_exist_is_an_error(self):
        done = self.lint("engine/absent.cpp")
        self.assertEqual(done.returncode, 1)
        self.assertIn("'engine/absent.cpp' is not a file", done.stderr)


if __name__ == "__main__":
    for program in ("clang-tidy", "flake8", "mypy", "shellcheck"):
        if not shutil.which(program):
            print(f"skipped: {program} is not installed")
            sys.exit(77)
    unittest.main()
