"""After exit 0, cinnabar atomic leaves what a direct run leaves, and otherwise what was there."""
import contextlib
import os
import pathlib
import random
import re
import shutil
import signal
import stat
import subprocess
import unittest

from program import IS_FULL_SUITE, PROGRAM, TIMEOUT_S, ProgramTest

WITHOUT_CALL = os.environ.get("WITHOUT_CALL")
PYTHON = shutil.which("python3", path=os.defpath)  # Any user can run this one.
SCRIPT = pathlib.Path(__file__).with_name("atomic_script.py").read_text()
NAMED_REFUSAL = re.compile("use --copy|cross-device|cannot change '.*Permission denied|"
                           "has hard links outside")


def data_of(path):
    """The ranges between holes."""
    ranges, end = {}, 0
    with open(path, "rb") as file, contextlib.suppress(OSError):
        while True:
            begin = os.lseek(file.fileno(), end, os.SEEK_DATA)
            end = os.lseek(file.fileno(), begin, os.SEEK_HOLE)
            ranges[begin, end] = hash(os.pread(file.fileno(), end - begin, begin))
    return ranges


def entries_of(top):
    return sorted([top, *(pathlib.Path(folder, name) for folder, inner, files in os.walk(top)
                          for name in inner + files)])


def state_of(top):
    """Times that the clock has set count as equal."""
    state, first_names = {}, {}
    for path in entries_of(top):
        name, status = str(path.relative_to(top)), path.lstat()
        state[name] = (
            oct(status.st_mode), status.st_uid, status.st_gid, min(status.st_mtime, 1000),
            status.st_nlink, first_names.setdefault(status.st_ino, name),
            {key: os.getxattr(path, key, follow_symlinks=False)
             for key in os.listxattr(path, follow_symlinks=False)},
            os.readlink(path) if path.is_symlink()
            else stat.S_ISREG(status.st_mode) and (status.st_size, data_of(path)))
    return state


class Oracle(ProgramTest):
    def call(self, folder, *words, **how):
        return subprocess.run(words, cwd=folder, text=True, capture_output=True, timeout=TIMEOUT_S,
                              **self.user, **how)

    def make_folder(self, name, seed):
        top = pathlib.Path(self.folder, name)
        self.call(self.folder, "mkdir", "-p", top / "in/x/z", top / "in/y").check_returncode()
        self.call(top / "in", PYTHON, "-Sc", SCRIPT, str(seed), "30", "0").check_returncode()
        if seed % 5 == 0 and stat.S_ISREG((last := entries_of(top)[-1]).lstat().st_mode):
            os.link(last, top / "outside")
        for path in entries_of(top):
            os.utime(path, (0, 0), follow_symlinks=False)
        return top / "in"

    def compare(self, command, seed):
        """Returns whether the changes were committed."""
        own, twin = (self.make_folder(f"{name}{seed}", seed) for name in ("own", "twin"))
        script = PYTHON, "-Sc", SCRIPT, f"{seed}+", str(3 + seed % 17), str(int(seed % 11 == 0))
        crash = {"CINNABAR_CRASH_AT": "forced"} if seed % 7 == 0 else {}
        done = self.call(own, *command, ".", "--", *script, env={**os.environ, **crash})
        if done.returncode == -signal.SIGKILL:
            done = self.call(own, *command, "--recover", ".")
        if done.returncode == 0:
            self.call(twin, *script).check_returncode()
        elif seed % 11 != 0:
            if "--overlay" not in command:
                self.assertNotIn("cross-device", done.stderr)
            self.assertRegex(done.stderr, NAMED_REFUSAL)
        found, expected = state_of(own), state_of(twin)
        for name in {*found, *expected}:
            self.assertEqual(found.get(name), expected.get(name), f"{name}: {done.stderr}")
        return done.returncode == 0

    def check_views(self):
        seed = int(os.environ.get("CINNABAR_SEED", 1))
        print(f"CINNABAR_SEED={seed}", flush=True)
        dice = random.Random(seed)
        atomic = shutil.copy(PROGRAM, self.folder), "atomic"
        commands = [atomic, (*atomic, "--copy")]
        if self.user:
            commands.append((*atomic, "--overlay"))
        if WITHOUT_CALL:
            commands.append((shutil.copy(WITHOUT_CALL, self.folder), "unshare", *atomic,
                             "--allow-unmounted"))
        rounds = 200 if IS_FULL_SUITE else 10
        for command in commands:
            commits = 0
            for number in dice.sample(range(10**9), rounds):
                with self.subTest(command=command[1:], number=number):
                    commits += self.compare(command, number)
            print(f"{commits} of {rounds} committed")
            self.assertGreater(commits, rounds // 4)

    def test_as_this_user(self):
        self.user = {}
        self.check_views()

    @unittest.skipUnless(os.getuid() == 0, "needs root to change the user")
    def test_as_an_ordinary_user(self):
        self.user = {"user": 4001, "group": 4001, "extra_groups": []}
        os.chown(self.folder, 4001, 4001)
        self.check_views()


if __name__ == "__main__":
    unittest.main()
