"""Has CMake build the module, with what `tools/setup --build` installs. CMAKE_ARGS adds options."""
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

import setuptools
from setuptools.command.build_ext import build_ext

SOURCE = pathlib.Path(__file__).resolve().parents[2]


class BuildWithCMake(build_ext):
    def build_extension(self, extension):
        without = "BUILD_TESTS", "BUILD_BENCH", "BUILD_TOOLS", "BUILD_EXAMPLES"
        subprocess.run(["cmake", "-S", SOURCE, "-B", self.build_temp, "-G", "Ninja",
                        "-DCMAKE_BUILD_TYPE=Release", "-DCMAKE_UNITY_BUILD=ON",
                        f"-DPython_EXECUTABLE={sys.executable}",
                        "-DCINNABAR_BUILD_BINDINGS=ON", "-DCINNABAR_WITH_PYTHON=ON",
                        *(f"-DCINNABAR_{option}=OFF" for option in without),
                        *shlex.split(os.environ.get("CMAKE_ARGS", ""))], check=True)
        subprocess.run(["cmake", "--build", self.build_temp, "-t", "cinnabar_python_package"],
                       check=True)
        module = pathlib.Path(self.get_ext_fullpath(extension.name))
        module.parent.mkdir(parents=True, exist_ok=True)
        built = pathlib.Path(self.build_temp, "bindings/python/cinnabar_log")
        for file in built / module.name, *built.glob("_*_plugin.so"):
            shutil.copy(file, module.parent)


setuptools.setup(
    version=re.search(r"cinnabar VERSION (\S+)", (SOURCE / "CMakeLists.txt").read_text())[1],
    ext_modules=[setuptools.Extension("cinnabar_log._native", [])],
    cmdclass={"build_ext": BuildWithCMake})
