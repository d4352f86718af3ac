"""Paths of built programs and libraries that work wherever the build folder is.

LD_PRELOAD cannot hold a space, and many tests put a program's path into a shell's command line.
"""
import atexit
import os
import shlex
import shutil
import tempfile


def plain_path(path: str | os.PathLike[str]) -> str:
    """Returns a path to the same file that needs no quoting, and is valid while this process runs.

    The files beside it are found beside that path too.
    """
    folder, name = os.path.split(os.path.abspath(path))
    if shlex.quote(folder) == folder:
        return os.fspath(path)
    links = tempfile.mkdtemp(prefix="cinnabar-link.")
    atexit.register(shutil.rmtree, links, ignore_errors=True)
    os.chmod(links, 0o755)  # Some tests run the program as another user.
    os.symlink(folder, os.path.join(links, "folder"))
    return os.path.join(links, "folder", name)
