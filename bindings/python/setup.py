"""Has CMake build the module and the program `cinnabar`. CMAKE_ARGS adds options."""
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

import setuptools
from setuptools.command.build_ext import build_ext
from setuptools.command.sdist import sdist

HERE = pathlib.Path(__file__).resolve().parent
# A source distribution has this folder at its top, and what CMake needs in `source`.
SOURCE = HERE / "source" if (HERE / "PKG-INFO").exists() else HERE.parents[1]
PACKAGE_OF_TOOL = {"cmake": "cmake", "ninja": "ninja-build", "pkg-config": "pkg-config",
                   shlex.split(os.environ.get("CXX") or "c++")[0]: "g++"}
# CMake names the Debian packages that a part which is ON lacks, before it compiles anything.
PARTS = {"ON": ("BUILD_BINDINGS", "WITH_PYTHON", "WITH_RPC", "BUILD_TOOLS", "PROGRAM_ALONE"),
         "OFF": ("BUILD_TESTS", "BUILD_BENCH", "BUILD_EXAMPLES", "WITH_ROCKSDB", "INSTALL")}


class BuildWithCMake(build_ext):
    def build_extension(self, extension):
        if missing := [name for tool, name in PACKAGE_OF_TOOL.items() if not shutil.which(tool)]:
            sys.exit("Install these Debian packages or their equivalents: " + " ".join(missing))
        # Beside build/try, the compiler's commands are the same, and ccache shares the objects.
        build = SOURCE / "build" / pathlib.Path(self.build_temp).name
        self.cmake("-S", SOURCE, "-B", build, "-G", "Ninja",
                   "-DCMAKE_BUILD_TYPE=Release", "-DCMAKE_CXX_FLAGS_RELEASE=-O2 -DNDEBUG",
                   f"-DPython_EXECUTABLE={sys.executable}",
                   *(f"-DCINNABAR_{part}={value}" for value in PARTS for part in PARTS[value]),
                   *shlex.split(os.environ.get("CMAKE_ARGS", "")))
        jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or len(os.sched_getaffinity(0))
        self.cmake("--build", build, f"--parallel={jobs}", "-t",
                   "cinnabar_python_package", "cinnabar_program")
        module = pathlib.Path(self.get_ext_fullpath(extension.name))
        module.parent.mkdir(parents=True, exist_ok=True)
        built = build / "bindings/python/cinnabar_log"
        for file in built / module.name, *built.glob("_*_plugin.so"):
            shutil.copy(file, module.parent)
        self.distribution.data_files = [("bin", [f"{build}/tools/cli/cinnabar/cinnabar"])]

    def cmake(self, *words):
        """CMake's own message is the last that the user sees, and not a traceback."""
        if subprocess.run(["cmake", *words]).returncode != 0:
            sys.exit("cinnabar could not be built; the errors are above")


class SdistWithEngine(sdist):
    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        super().make_release_tree(base_dir, files)
        copy = pathlib.Path(base_dir, "source")

        def left_out(folder: str, names: list[str]) -> set[str]:
            if pathlib.Path(folder) == SOURCE / "bindings/python":  # It also holds `copy`.
                return set(names) - {"CMakeLists.txt", "native"}
            return {"__pycache__"}

        for name in "bench", "bindings", "engine", "tools":
            shutil.copytree(SOURCE / name, copy / name, ignore=left_out, dirs_exist_ok=True)
        for name in "CMakeLists.txt", "LICENSE":
            shutil.copy(SOURCE / name, copy)
        shutil.copy(SOURCE / "LICENSE", base_dir)  # setuptools puts it into the wheel.


setuptools.setup(
    version=re.search(r"cinnabar VERSION (\S+)", (SOURCE / "CMakeLists.txt").read_text())[1],
    ext_modules=[setuptools.Extension("cinnabar_log._native", [])],
    cmdclass={"build_ext": BuildWithCMake, "sdist": SdistWithEngine})
