"""The command `cinnabar` of a wheel from tools/bundle. It becomes the program in this package.

The program cannot be a script of the wheel itself: it finds its libraries by a relative path, and
the path from the scripts to the packages differs between installations.
"""
import os
import pathlib
import signal
import sys


def main() -> None:
    program = pathlib.Path(__file__).parent / "bin/cinnabar"
    for ignored_by_python in signal.SIGPIPE, signal.SIGXFSZ:
        signal.signal(ignored_by_python, signal.SIG_DFL)
    try:
        os.execv(program, sys.argv)
    except OSError as error:
        print(f"cinnabar: cannot start {program}: {error.strerror}; install the wheel with pip, on "
              "a file system that allows programs", file=sys.stderr)
        sys.exit(2)
