"""The benchmarks of the program `cinnabar`, as plain dicts."""
import json
import os
import pathlib
import shutil
import subprocess
import sysconfig
import tempfile
from typing import Any, Literal

from .errors import Error, NotFound


def run(benchmark: Literal["device", "force", "recovery", "commit", "memory"],
        *folder: str | os.PathLike[str], **options: object) -> dict[str, Any]:
    """Options are those of `cinnabar bench NAME --help`: run("force", record_bytes=[64]).

    Only "device" takes a folder. The program is that in PATH, or else the one that pip installed.
    """
    program = shutil.which("cinnabar") or os.path.join(sysconfig.get_path("scripts"), "cinnabar")
    words = [program, "bench", benchmark, *(os.path.abspath(path) for path in folder)]
    for name, value in options.items():
        if isinstance(value, (list, tuple, range)):
            value = ",".join(map(str, value))
        if value is not False and value is not None:
            words += ["--" + name.replace("_", "-")] + ([] if value is True else [str(value)])
    with tempfile.TemporaryDirectory() as scratch:
        results = pathlib.Path(scratch, "results.json")
        try:
            done = subprocess.run([*words, "--json", results], capture_output=True, text=True)
        except FileNotFoundError:
            raise NotFound("the program cinnabar is not in PATH: install its package") from None
        if done.returncode != 0:
            raise Error(done.stderr.strip())
        return dict(json.loads(results.read_text()))
