"""Remembers the checks of tools/lint that had no finding, for all clones of one user.

An entry is named by a hash of the check's description. It lists the files that the linter read,
and holds a hash of their contents. Paths in the repository are relative to the working directory,
which is the repository's root.
"""
import functools
import hashlib
import json
import os
import re
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Iterable


def hash_of_file(path: Path) -> str:
    try:
        return hashlib.sha256(path.read_bytes()).hexdigest()
    except OSError:
        return "unreadable"


def hash_of(value: object) -> str:
    """The hash is the same in every clone."""
    text = json.dumps(value, default=str, ensure_ascii=False)
    text = re.sub(re.escape(os.getcwd()) + r"(?![\w.-])", ".", text)
    return hashlib.sha256(os.fsencode(text)).hexdigest()


class CleanChecks:
    def __init__(self, repository: list[Path], checked: list[Path]) -> None:
        """`repository` lists all files, and `checked` those whose findings are reported."""
        home = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        self._folder = Path(home, "cinnabar/lint")
        self._checked = set(checked)
        self._first_hash = functools.cache(hash_of_file)
        # A new header can hide another one of the same name.
        self._by_name: defaultdict[str, list[Path]] = defaultdict(list)
        for path in repository:
            self._by_name[path.name].append(path)
            self._first_hash(path)

    def contains(self, description: object) -> bool:
        try:
            state, *inputs = (self._folder / hash_of(description)).read_text().splitlines()
        except (OSError, ValueError):
            return False
        return state == self._state(map(Path, inputs))

    def add(self, description: object, inputs: Iterable[Path]) -> None:
        """Does nothing if an input was edited during this run, or if the cache is not writable."""
        root = Path.cwd()
        paths = sorted({path.relative_to(root) if path.is_relative_to(root) else path
                        for path in (one.resolve() for one in set(inputs))})
        if any(hash_of_file(path) != self._first_hash(path) for path in paths):
            return
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            with tempfile.NamedTemporaryFile("w", dir=self._folder, delete=False) as entry:
                print(self._state(paths), *paths, sep="\n", file=entry)
            os.replace(entry.name, self._folder / hash_of(description))
        except OSError:
            pass

    def _state(self, inputs: Iterable[Path]) -> str:
        return hash_of([(path, self._first_hash(path), path in self._checked,
                         self._by_name.get(path.name)) for path in inputs])
