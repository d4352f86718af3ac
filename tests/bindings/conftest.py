"""Each test has an empty folder. CINNABAR_BUILD names the build; its program is in PATH."""
import asyncio.constants
import os
import pathlib
import tempfile

import pytest

# In its debug mode, asyncio records a traceback for each future and callback. That would take most
# of the tests' time.
asyncio.constants.DEBUG_STACK_DEPTH = 1


@pytest.fixture(autouse=True)
def folder(monkeypatch):
    with tempfile.TemporaryDirectory(prefix="cinnabar-bindings.", dir="/dev/shm") as name:
        monkeypatch.chdir(name)
        yield


@pytest.fixture
def build():
    return pathlib.Path(os.environ["CINNABAR_BUILD"])


@pytest.fixture
def source():
    return pathlib.Path(__file__).parents[2]


@pytest.fixture
def pool():
    import cinnabar_log
    cinnabar_log.create("pool", pool_bytes=12 << 20, segment_bytes=64 << 10)
    return pathlib.Path("pool")
