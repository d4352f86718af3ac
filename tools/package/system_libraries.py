"""Makes installed files independent of the system's libraries, for tools/bundle.

patchelf changes the files. auditwheel would do that for a wheel, but not for an archive. It also
collects no licences, and renames PMDK's libraries, which the crash tester looks up by name.
"""
import hashlib
import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

# Every target system has these, and a process can have only one copy of each.
PLATFORM_PACKAGES = {"libc6", "libgcc-s1", "libstdc++6"}
# The crash tester finds these by name in its workload. All versions have the same interface.
KEPT_NAMES = {"libpmem.so.1", "libpmemobj.so.1"}
# Their code is compiled into ours, if the build has found them.
COMPILED_IN = ("libasio-dev", "libcli11-dev", "libexpected-dev", "libjs-chart.js",
               "libpmemobj-cpp-dev", "libucx-dev", "nlohmann-json3-dev", "pybind11-dev")
INDEX_HEADING = """\
cinnabar contains the following software from Debian. PACKAGE.txt has the copyright and the licence
of each package, and common-licenses has the full texts to which those files refer. The command
`apt-get source SOURCE=VERSION` fetches the source. Only the names and search paths of the shared
libraries were changed, and you may replace each by a compatible one.

PACKAGE SOURCE=VERSION: LIBRARIES
"""


class BundleError(Exception):
    """Its text says what is wrong and what to do."""


@dataclass
class Library:
    file: Path
    package: str
    new_name: str


def output_of(*command: str | Path, may_fail: bool = False) -> str:
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | {"LC_ALL": "C"})
    if done.returncode != 0 and not may_fail:
        raise BundleError(f"`{' '.join(map(str, command))}` failed:\n{done.stderr.strip()}")
    return done.stdout


def elf_files(root: Path) -> list[Path]:
    def is_elf(path: Path) -> bool:
        with path.open("rb") as file:
            return file.read(4) == b"\x7fELF"

    return sorted(path for path in root.rglob("*")
                  if path.is_file() and not path.is_symlink() and is_elf(path))


def loaded_from_outside(root: Path) -> dict[str, Path]:
    """Returns the file of each library that the files in `root` load from elsewhere, by name."""
    found = {}
    for file in elf_files(root):
        listing = output_of("ldd", file)
        if missing := re.search(r".*not found.*", listing):
            raise BundleError(f"{file.name} does not load: {missing[0].strip()}; build with the "
                              "compiler and the libraries that tools/setup installs")
        for name, path in re.findall(r"^\t(\S+) => (.+) \(0x\w+\)$", listing, re.MULTILINE):
            if not Path(path).resolve().is_relative_to(root.resolve()):
                found[name] = Path(path).resolve()
    return found


def libraries_to_bundle(root: Path) -> dict[str, Library]:
    files = loaded_from_outside(root)
    # dpkg knows some files of /usr/lib by their place in /lib.
    owners = output_of("dpkg-query", "--search", *(f"*/{file.name}" for file in files.values()),
                       may_fail=True)
    package_of = {Path(path).resolve(): package for package, path
                  in re.findall(r"^([^\s:]+)\S*: (/.*)$", owners, re.MULTILINE)}
    libraries = {}
    for name, file in sorted(files.items()):
        if file not in package_of:
            raise BundleError(f"{file} belongs to no Debian package, so its licence is unknown; "
                              "build with the libraries that tools/setup installs, and unset "
                              "LD_LIBRARY_PATH")
        if package_of[file] not in PLATFORM_PACKAGES:
            # A process loads one library of a name. Under the old name, ours would be given to
            # other modules that need the system's newer one.
            digest = hashlib.sha256(file.read_bytes()).hexdigest()[:8]
            new_name = name if name in KEPT_NAMES else f"{name}.cinnabar-{digest}"
            libraries[name] = Library(file, package_of[file], new_name)
    return libraries


def redirect(file: Path, folder: Path, libraries: dict[str, Library]) -> None:
    """Makes `file` load its libraries from `folder`, wherever the two are moved together."""
    needed = [name for name in output_of("patchelf", "--print-needed", file).split()
              if name in libraries]
    if not needed:
        return
    output_of("patchelf", *(word for name in needed
                            for word in ("--replace-needed", name, libraries[name].new_name)), file)
    own = [place for place in output_of("patchelf", "--print-rpath", file).strip().split(":")
           if place == "$ORIGIN"]
    places = [*own, f"$ORIGIN/{os.path.relpath(folder, file.parent)}"]
    output_of("patchelf", "--set-rpath", ":".join(places), file)


def copy_licences(libraries: dict[str, Library], folder: Path) -> None:
    (folder / "common-licenses").mkdir(parents=True)
    packages = {library.package for library in libraries.values()}
    listing = output_of("dpkg-query", "--show", "--showformat",
                        "${db:Status-Status} ${Package} ${source:Package}=${source:Version}\n",
                        *packages, *COMPILED_IN, may_fail=True)
    index = INDEX_HEADING
    for package, source in sorted(set(re.findall(r"^installed (\S+) (\S+)$", listing, re.M))):
        notice = Path("/usr/share/doc", package, "copyright")
        if not notice.exists():
            raise BundleError(f"the licence {notice} is missing; run: apt-get reinstall {package}")
        shutil.copyfile(notice, folder / f"{package}.txt")
        for name in re.findall(r"common-licenses/([\w.+-]*\w)", notice.read_text(errors="replace")):
            if (text := Path("/usr/share/common-licenses", name)).exists():
                shutil.copyfile(text, folder / "common-licenses" / name)
        names = [library.new_name for library in libraries.values() if library.package == package]
        index += f"{package} {source}: {' '.join(names) or 'compiled in'}\n"
    (folder / "INDEX.txt").write_text(index)


def bundle_libraries(root: Path, folder: Path, licences: Path) -> None:
    """Copies the libraries that the files in `root` need into `folder`, which is inside it.

    The files must be stripped already, because strip corrupts a file that patchelf has changed."""
    libraries = libraries_to_bundle(root)
    folder.mkdir(parents=True)
    for library in libraries.values():
        shutil.copyfile(library.file, folder / library.new_name)
        output_of("patchelf", "--set-soname", library.new_name, folder / library.new_name)
    for file in elf_files(root):
        redirect(file, folder, libraries)
    if remaining := libraries_to_bundle(root):
        raise BundleError(f"the system's {', '.join(remaining)} would still be loaded; unset "
                          "LD_LIBRARY_PATH and LD_PRELOAD")
    copy_licences(libraries, licences)
