"""Lets the programs of a test run the code for disks on any file system; see disk_path.hpp."""
import os
import pathlib
import subprocess
import tempfile


def require_disk_path(process):
    """The process has a pool open for writing."""
    files = map(os.path.realpath, pathlib.Path(f"/proc/{process.pid}/fd").iterdir())
    assert "/memfd:cinnabar (deleted)" in files, "the pool does not take the disk's path"


def take_disk_path(test, folder):
    """It lasts until the test ends. A writer in the folder shows that it has taken effect."""
    os.environ["CINNABAR_TEST_AS_DISK"] = "1"
    test.addCleanup(os.environ.pop, "CINNABAR_TEST_AS_DISK")
    program = os.environ["CINNABAR_PROGRAM"]
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        pool = scratch + "/pool"
        for words in ["create", pool, "--size", "16M"], ["stream", "add", pool, "s"]:
            subprocess.run([program, *words], check=True, capture_output=True)
        with subprocess.Popen([program, "append", pool, "--stream", "s", "--force", "every",
                               "--ack"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL, bufsize=0) as writer:
            writer.stdin.write(b"record\n")
            writer.stdout.readline()
            require_disk_path(writer)
