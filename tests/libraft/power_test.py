"""A member starts after every power failure, with all that it has acknowledged.

libraft's own store failed at that in k3s 1403 and 1919, and in dqlite 190. CINNABAR_PROGRAM names
the crash tester, which runs this file again as its workload and as its recovery.
"""
import os
import shlex
import subprocess
import sys
import tempfile
import unittest

from disk_path import require_disk_path, take_disk_path

COMMANDS = 7


def start(folder):
    process = subprocess.Popen(
        [os.environ["MEMBER"], "id=1", f"folder={folder}", "address=127.0.0.1:0", "quiet=1",
         "servers=1=127.0.0.1:0", "store=cinnabar", "pool_bytes=8388608", "threshold=3",
         "trailing=1"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def ask(line):
        process.stdin.write(line + "\n")
        return process.stdout.readline().split()
    return process, ask


def workload(folder):
    process, ask = start(folder)
    for command in range(1, COMMANDS + 1):
        assert ask(f"apply {command}")[2] == "0"
        print(command, flush=True)
    require_disk_path(process)
    process.communicate()


def recover(folder):
    acknowledged = sys.stdin.read().split()
    process, ask = start(folder)
    assert ask("barrier") == ["done", "0"], "the member does not start"
    assert ask("list")[1:len(acknowledged) + 1] == acknowledged, "a command is lost"
    process.communicate()


class PowerFailures(unittest.TestCase):
    def test_appends_and_snapshots(self):
        with tempfile.TemporaryDirectory(prefix="cinnabar-libraft.") as root:
            take_disk_path(self, root)
            data, images = f"{root}/data", f"{root}/images"
            os.mkdir(data)
            os.mkdir(images)
            start(data)[0].communicate()
            script = [sys.executable, "-BS", os.path.abspath(__file__)]
            subprocess.run(
                [os.environ["CINNABAR_PROGRAM"], "crash", "run", "--dir", data, "--image-dir",
                 images, "--recover-cmd", shlex.join([*script, "recover"]), "--memory", "100G",
                 "--milliseconds", "120000", "--seconds", "60", "--violations", "1", "--fixes",
                 "0", "--", *script, "workload", data], check=True)


if __name__ == "__main__":
    if len(sys.argv) == 3:
        {"workload": workload, "recover": recover}[sys.argv[1]](sys.argv[2])
    else:
        unittest.main()
