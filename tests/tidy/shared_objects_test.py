"""Builds with and without -Werror share ccache's objects, and a cached warning still fails."""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

PROJECT = f"""cmake_minimum_required(VERSION 3.25)
project(cinnabar CXX)
include("{pathlib.Path(__file__).resolve().parents[2]}/tools/cmake/ccache.cmake")
add_compile_options(-Wall $<$<BOOL:${{CINNABAR_WERROR}}>:-Werror>)
foreach(name right warned wrong)
    add_library(${{name}} OBJECT ${{name}}.cpp)
endforeach()
"""
FILES = {"CMakeLists.txt": PROJECT, "right.cpp": "void f() {}\n",
         "warned.cpp": "void f() { int idle; }\n", "wrong.cpp": "void f() {\n"}


class SharedObjects(unittest.TestCase):
    def test_a_strict_build_after_a_lenient_one(self):
        root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for name, text in FILES.items():
            (root / name).write_text(text)

        def run(code, *words):
            done = subprocess.run(words, cwd=root, capture_output=True, text=True,
                                  env=os.environ | {"CCACHE_DIR": str(root / "cache")})
            self.assertEqual(done.returncode, code, done)
            return done.stdout

        run(0, "cmake", "-G", "Ninja", "-B", "lenient")
        run(0, "cmake", "-G", "Ninja", "-B", "strict", "-DCINNABAR_WERROR=ON")
        run(0, "ninja", "-C", "lenient", "right", "warned")
        run(0, "ccache", "--zero-stats")
        run(0, "ninja", "-C", "strict", "right")
        for _ in range(2):  # The object of the first attempt must not satisfy the second.
            self.assertIn("-Wunused-variable", run(1, "ninja", "-C", "strict", "warned"))
        self.assertIn("\ncache_miss\t0\n", run(0, "ccache", "--print-stats"))
        run(1, "ninja", "-C", "strict", "wrong")


if __name__ == "__main__":
    if not shutil.which("ccache"):
        print("skipped: ccache is not installed")
        sys.exit(77)
    unittest.main()
