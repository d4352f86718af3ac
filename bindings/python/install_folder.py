"""Prints the folder for the package under a prefix, relative to it. `cmake --install` runs this.

Usage: install_folder.py PREFIX
"""
import pathlib
import site
import sys
import sysconfig


def install_folder(prefix: pathlib.Path) -> pathlib.Path:
    if (prefix / "pyvenv.cfg").exists():
        return folder_of_scheme("posix_venv")
    # These names also stand for a staged system, as CPack makes one, and for another user's home.
    if prefix.name == "usr":
        prefix = pathlib.Path("/usr")
    if prefix.name == ".local":
        return folder_of_scheme("posix_user")
    for folder in map(pathlib.Path, [*site.getsitepackages(), site.getusersitepackages()]):
        if folder.parents[2].resolve() == prefix.resolve():
            return folder.relative_to(folder.parents[2])
    # Python does not search this prefix. It will find the package in a copy under /usr/local.
    return folder_of_scheme(sysconfig.get_default_scheme())


def folder_of_scheme(scheme: str) -> pathlib.Path:
    paths = sysconfig.get_paths(scheme)
    return pathlib.Path(paths["platlib"]).relative_to(paths["data"])


if __name__ == "__main__":
    print(install_folder(pathlib.Path(sys.argv[1]).absolute()), end="")
