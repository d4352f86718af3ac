"""The benchmarks of the program `cinnabar`, which PATH has to find, as plain dicts."""
import json
import pathlib
import subprocess
import tempfile
from typing import Any, Literal

from .errors import Error, NotFound


def run(benchmark: Literal["force", "recovery", "commit"], **options: object) -> dict[str, Any]:
    """Options are those of `cinnabar bench NAME --help`: run("force", record_bytes=[64])."""
    words = ["cinnabar", "bench", benchmark]
    for name, value in options.items():
        if isinstance(value, (list, tuple, range)):
            value = ",".join(map(str, value))
        if value is not False and value is not None:
            words += ["--" + name.replace("_", "-")] + ([] if value is True else [str(value)])
    with tempfile.TemporaryDirectory() as folder:
        results = pathlib.Path(folder, "results.json")
        try:
            done = subprocess.run([*words, "--json", results], capture_output=True, text=True)
        except FileNotFoundError:
            raise NotFound("the program cinnabar is not in PATH: install its package") from None
        if done.returncode != 0:
            raise Error(done.stderr.strip())
        return dict(json.loads(results.read_text()))
