"""cinnabar atomic, with each kind of private view that this system allows."""
import fcntl
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import unittest

from plain_path import plain_path
from program import IO, LOCKED, OK, PROGRAM, REFUSED, TIMEOUT_S, USAGE, ProgramTest

WITHOUT_CALL = os.environ.get("WITHOUT_CALL")
MAKEFILE = """install:
\tinstall -D -m 755 Makefile $(PREFIX)/bin/tool
\trm -r $(PREFIX)/old
\t$(LAST_STEP)
"""
EVERY_CHANGE = """echo more >> kept/appended; chmod 600 kept/private; : >> kept/opened
    rm -r old; mkdir old; echo 1 > old/fresh; rm -r gone; rm was_file; mkdir -p was_file/inner
    rm -r was_directory; ln -s kept was_directory; ln -sfn old link; mv moved elsewhere
    printf X | dd of=kept/same_time conv=notrunc status=none; touch -d @5 kept/same_time
    touch -d @1000 'new,:\x1b'; mkdir ro; touch ro/file; chmod 555 ro; ls -A > listing"""


def tree(root, staged=True):
    """Everything that a commit carries, but for the times."""
    return {str(path.relative_to(root)): (
        os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes(),
        path.lstat().st_mode) for path in root.rglob("*")
        if staged or ".cinnabar-files" not in path.parts}


class Atomic(ProgramTest):
    prefix, options = (), ()

    def setUp(self):
        super().setUp()
        self.top = pathlib.Path(self.folder)
        self.dir = self.top / "the, dir"
        for name in ("kept/appended kept/private kept/opened kept/same_time old/a/b gone/c "
                     "was_file was_directory/d moved/e").split():
            (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
            (self.dir / name).write_text(name)
            os.utime(self.dir / name, (5, 5))
        (self.dir / "link").symlink_to("kept")
        self.before = tree(self.dir)

    def words(self, script, *options):
        return [*self.prefix, PROGRAM, "atomic", *self.options, *options, ".",
                *(("--", "sh", "-ec", script) if script else ())]

    def atomic(self, code, script, *options, before=(), **how):
        done = subprocess.run([*before, *self.words(script, *options)], cwd=self.dir, text=True,
                              capture_output=True, timeout=TIMEOUT_S, **how)
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def start(self, script):
        """Runs the script, and holds the command open until its input ends."""
        running = self.enterContext(subprocess.Popen(
            self.words(script + "; echo ready; exec cat"), cwd=self.dir, stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        self.assertEqual(running.stdout.readline(), b"ready\n")
        return running

    def test_the_result_is_that_of_running_the_command_directly(self):
        twin = shutil.copytree(self.dir, self.top / "twin", symlinks=True)
        subprocess.run(["sh", "-ec", EVERY_CHANGE], cwd=twin, check=True)
        listed = self.atomic(OK, EVERY_CHANGE + "; echo noise", "--dry-run").stdout.splitlines()
        self.assertEqual(tree(self.dir), self.before)
        self.assertLessEqual({"changed kept/appended", "removed old/a/", r"added new,:\x1b"},
                             set(listed))
        self.assertFalse({"noise", "changed kept/opened", "changed kept/"} & set(listed))
        report = json.loads(self.atomic(OK, EVERY_CHANGE, "--json").stdout)
        self.assertEqual((report["committed"], len(report["changes"])), (True, len(listed)))
        self.assertEqual(tree(self.dir), tree(twin), report["view"])
        self.assertEqual((self.dir / "new,:\x1b").stat().st_mtime, 1000)

    def test_a_failed_make_install_leaves_nothing(self):
        (self.top / "Makefile").write_text(MAKEFILE)
        install = f"""make -C {self.top} PREFIX="'$CINNABAR_VIEW'" LAST_STEP="""
        self.assertIn("exited with 2; nothing", self.atomic(REFUSED, install + "false").stderr)
        self.assertIn("killed", self.atomic(REFUSED, "rm -r old; kill -9 $$").stderr)
        self.assertIn("special file 'pipe'", self.atomic(USAGE, "rm -r old; mkfifo pipe").stderr)
        self.assertEqual(tree(self.dir), self.before)
        self.atomic(OK, install + "true")
        self.assertTrue(os.access(self.dir / "bin/tool", os.X_OK))
        self.assertFalse((self.dir / "old").exists())

    def test_no_change_of_another_program_is_lost(self):
        for outside, is_conflict in ("kept/appended", True), ("kept/opened", False):
            running = self.start("echo inside >> kept/appended")
            self.assertNotIn("inside", (self.dir / "kept/appended").read_text())
            self.atomic(LOCKED, "true")
            (self.dir / outside).write_text("outside")
            said = running.communicate(timeout=TIMEOUT_S)[1]
            self.assertEqual((self.dir / outside).read_text(), "outside")
            view = json.loads(self.atomic(OK, "true", "--json").stdout)["view"]
            self.assertEqual(running.returncode,
                             REFUSED if is_conflict or view != "overlay" else OK, said)

    def run_beside(self, script: str, outside: str) -> int:
        """Runs `outside` in the real folder while the command is open. Returns the exit code."""
        running = self.start(script)
        self.shell(outside)
        running.communicate(timeout=TIMEOUT_S)
        return running.returncode

    def test_a_new_file_of_another_program_is_no_conflict(self) -> None:
        script = "echo 1 > new; mkdir kept/made; echo 1 >> kept/appended; rm kept/opened"
        outside = "echo 2 > other; echo 2 > kept/t; mv kept/t kept/other; mkdir -p old/x/y"
        twin = shutil.copytree(self.dir, self.top / "twin", symlinks=True)
        subprocess.run(["sh", "-ec", f"{script}; {outside}"], cwd=twin, check=True)
        if json.loads(self.atomic(OK, "true", "--json").stdout)["view"] == "copy":
            self.assertEqual(self.run_beside(script, outside), REFUSED)
        else:
            self.assertEqual(self.run_beside(script, outside), OK)
            self.assertEqual(tree(self.dir), tree(twin))

    def test_a_name_that_both_programs_use_is_a_conflict(self) -> None:
        for script, outside in (("echo 1 > a", "echo 2 > a"),
                                ("mkdir b; : > b/1", "mkdir b"),
                                ("rm -r gone", ": > gone/new"),
                                ("mv moved renamed", ": > moved/new"),
                                ("mv moved renamed; mkdir moved", ": > moved/newer"),
                                (": > gone/newer", "rm -r gone; mkdir gone"),
                                ("sed -i s/a/b/ was_file", "rm was_file"),
                                (": > old/a/new", "rm -r old/a"),
                                (": > kept/new", "mv kept swapped; cp -a swapped kept")):
            shutil.rmtree(self.top / "twin", ignore_errors=True)
            twin = shutil.copytree(self.dir, self.top / "twin", symlinks=True)
            subprocess.run(["sh", "-ec", outside], cwd=twin, check=True)
            self.assertEqual(self.run_beside(script, outside), REFUSED, outside)
            self.assertEqual(tree(self.dir), tree(twin), outside)

    def test_a_rename_by_another_program_is_a_conflict(self):
        shutil.copytree(self.dir / "kept", self.top / "next")
        for outside in "mv kept ../before; mv ../next kept", "mv kept/appended kept/renamed":
            running = self.start("echo inside >> kept/appended")
            subprocess.run(["sh", "-ec", outside], cwd=self.dir, check=True)
            running.communicate(timeout=TIMEOUT_S)
            self.assertEqual(running.returncode, REFUSED, outside)

    def test_holes_are_kept_and_the_mode_of_the_folder_is_refused(self):
        self.assertIn("folder itself", self.atomic(USAGE, "chmod 711 .").stderr)
        self.atomic(OK, "truncate -s 20M sparse")
        status = (self.dir / "sparse").stat()
        self.assertEqual((status.st_size, status.st_blocks), (20 << 20, 0))

    def test_an_entry_that_cannot_be_examined_is_not_dropped(self):
        """The path fits into PATH_MAX, but not after the name of the view."""
        name = "n" * 250
        script = f"for i in $(seq 16); do mkdir {name}; cd -P {name}; done; : > {'f' * 70}"
        self.assertIn("cannot examine", self.atomic(IO, script).stderr)
        self.assertEqual(tree(self.dir), self.before)

    def test_a_file_that_is_open_for_writing_stays(self):
        with open(self.dir / "was_file", "a"):
            for script in "echo 1 >> was_file", "mv was_file rotated", "rm was_file":
                self.assertIn("was_file' is open for writing", self.atomic(LOCKED, script).stderr)
            self.assertEqual(tree(self.dir), self.before)
            self.atomic(OK, "chmod 600 was_file; cp was_file copy")

    def test_a_mount_within_the_folder_is_refused(self):
        if subprocess.run(["unshare", "-rm", "true"]).returncode != 0:
            self.skipTest("needs a mount namespace")
        for mount in "-t tmpfs volume kept", "--bind moved/e kept/opened":
            before = "unshare", "-rm", "sh", "-ec", f'mount {mount}; exec "$@"', "sh"
            self.assertIn("mount point", self.atomic(USAGE, "ls -R > list", before=before).stderr)

    def test_another_mount_of_the_folder_leads_to_the_view(self) -> None:
        if self.prefix or subprocess.run(["unshare", "-rm", "true"]).returncode != 0:
            self.skipTest("needs a mount namespace")
        for name in "whole", "a part", "above":
            (self.top / name).mkdir()
        mounts = "mount --bind . ../whole; mount --bind old '../a part'; mount --bind .. ../above"
        before = "unshare", "-rm", "sh", "-ec", f'{mounts}; exec "$@"', "sh"
        script = f"rm ../whole/was_file '../a part/a/b' '../above/{self.dir.name}/link'"
        listed = self.atomic(OK, script, "--dry-run", before=before).stdout
        self.assertEqual(tree(self.dir), self.before)
        self.assertEqual(listed, "removed link\nremoved old/a/b\nremoved was_file\n")

    def test_a_background_job_is_waited_for(self):
        self.atomic(OK, "(sleep 0.2; echo 1 > late) > /dev/null 2>&1 &")
        self.assertEqual((self.dir / "late").read_text(), "1\n")

    def test_a_signal_leaves_nothing(self):
        for number in signal.SIGTERM, signal.SIGKILL:
            running = self.start("rm -r old")
            running.send_signal(number)
            self.assertEqual(running.wait(TIMEOUT_S), -number)
            self.assertEqual(running.stdout.read(), b"")  # The command has ended too.
            if number == signal.SIGKILL:
                self.atomic(OK, None, "--recover")
            self.assertEqual(tree(self.dir), self.before)

    def test_a_signal_before_the_wait_reaches_the_command(self):
        self.atomic(-signal.SIGTERM, "exec sleep 1000",
                    env={**os.environ, "LD_PRELOAD": plain_path(os.environ["SIGNAL_AT_FORK"])})

    def test_the_next_run_finishes_a_commit_that_was_killed(self):
        self.atomic(-signal.SIGKILL, "rm -r old; echo 1 > new",
                    env={**os.environ, "CINNABAR_CRASH_AT": "forced"})
        self.assertFalse((self.dir / "new").exists())
        self.assertIn("interrupted", self.atomic(OK, "test -e new; test ! -e old").stderr)

    def kill_after_commit(self, script: str) -> None:
        self.atomic(-signal.SIGKILL, script, env={**os.environ, "CINNABAR_CRASH_AT": "forced"})

    def shell(self, script: str) -> None:
        subprocess.run(["sh", "-ec", script], cwd=self.dir, check=True)

    def test_recovery_destroys_no_later_change(self) -> None:
        for name, script, later in (("a", "echo 2 > a", "echo 3 >> a"),
                                    ("a", "echo 2 > a", "echo 3 > t; touch -r a t; mv t a"),
                                    ("a", "echo 2 > a", "chmod 600 a"),
                                    ("a", "chmod 666 a", "chmod 600 a"),
                                    ("a", "rm a", "echo 3 > a"),
                                    ("b", "mv a b", "echo 3 > b"),
                                    ("link", "rm link", "ln -sfn gone link")):
            self.shell("echo 1 > a; rm -f b done")
            self.kill_after_commit(script + "; : > done")
            self.shell(later)
            before = tree(self.dir, staged=False)
            for words in (None, "--recover"), ("true", "--dry-run"):
                self.assertIn(f"/{name}' has changed", self.atomic(REFUSED, *words).stderr)
            self.assertEqual(tree(self.dir, staged=False), before)
            (self.dir / name).rename(self.top / "saved")
            self.atomic(OK, None, "--recover")
            self.shell("test -e done; rm -f a")

    def test_recovery_waits_for_a_writer_or_can_be_given_up(self) -> None:
        self.kill_after_commit("echo 1 > was_file")
        with open(self.dir / "was_file", "a"):
            self.assertIn("open for writing", self.atomic(LOCKED, None, "--recover").stderr)
        self.shell("echo own > was_file")
        shutil.rmtree(self.atomic(REFUSED, None, "--recover").stderr.split("'")[-2])
        self.atomic(OK, "grep own was_file")

    def test_recovery_keeps_later_metadata_that_the_command_did_not_change(self) -> None:
        self.kill_after_commit(": > kept/new; chmod 600 kept/private")
        self.shell("chmod 700 kept; echo later >> kept/private")
        self.atomic(OK, None, "--recover")
        self.assertEqual((self.dir / "kept").stat().st_mode, 0o40700)
        status = (self.dir / "kept/private").stat()
        self.assertEqual((status.st_mode, status.st_mtime > 5), (0o100600, True))

    def test_a_copy_of_an_interrupted_folder_recovers_unless_it_has_changed(self) -> None:
        self.kill_after_commit("echo 1 > was_file; rm -r old link")
        self.shell("cp -r . ../same; cp -a . ../other; printf WAS_FILE > ../other/was_file;"
                   "touch -r was_file ../other/was_file")
        self.expect(REFUSED, "atomic", "--recover", self.top / "other")
        self.ok("atomic", "--recover", self.top / "same")
        self.assertEqual((self.top / "same/was_file").read_text(), "1\n")

    def test_reserved_space_is_kept(self) -> None:
        for size in 4 << 20, 8192:
            self.shell(f"echo 1 > a; fallocate -nl {size} a; echo 1 > c")
            if json.loads(self.atomic(OK, "true", "--json").stdout)["view"] == "overlay":
                self.assertIn("use --copy", self.atomic(USAGE, "echo 2 >> a").stderr)
            else:
                self.atomic(OK, "echo 2 >> a")
            self.atomic(OK, f"fallocate -nl {size} c; mv a b", "--copy")
            for name in "bc":
                self.assertGreaterEqual((self.dir / name).stat().st_blocks * 512, size)
                (self.dir / name).unlink()

    @unittest.skipUnless(os.getuid() == 0, "needs root to set these attributes")
    def test_attributes_of_links_and_with_the_names_of_overlayfs_are_kept(self) -> None:
        try:
            os.setxattr(self.dir / "link", "trusted.a", b"1", follow_symlinks=False)
        except OSError:
            self.skipTest("needs extended attributes")
        self.atomic(OK, "mv link renamed")
        self.assertEqual(os.listxattr(self.dir / "renamed", follow_symlinks=False), ["trusted.a"])
        names = ["trusted.overlay.a", "user.overlay.a"]
        self.atomic(OK, f"{sys.executable} -c \"import os; open('new', 'w');"
                        "os.link('new', 'twin');"
                        f"[os.setxattr('new', name, b'1') for name in {names}]\" || rm new")
        if (self.dir / "new").exists():  # Older kernels refuse the names.
            (self.dir / "twin").unlink()
            self.atomic(OK, "echo 1 >> new")
            self.assertEqual(sorted(os.listxattr(self.dir / "new")), names)

    def test_directories_can_be_renamed(self) -> None:
        script = (f"{sys.executable} -c \"import os; os.remove('kept/opened'); os.mkdir('n');"
                  "[os.rename(*pair.split()) for pair in ('old/a n/a', 'kept t', 'moved kept',"
                  "'t moved', 'gone t', 't gone', 'old moved/old')]\"; echo 1 >> n/a/b")
        twin = shutil.copytree(self.dir, self.top / "twin", symlinks=True)
        subprocess.run(["sh", "-ec", script], cwd=twin, check=True)
        self.atomic(OK, script)
        self.assertEqual(tree(self.dir), tree(twin))

    def test_a_lock_of_another_process_gets_a_warning(self) -> None:
        with open(self.dir / "kept/opened") as held:
            self.assertNotIn("warning", self.atomic(OK, "true").stderr)
            fcntl.flock(held, fcntl.LOCK_EX)
            self.assertIn("lock on 'kept/opened'", self.atomic(OK, "true").stderr)

    @unittest.skipUnless(WITHOUT_CALL, "needs libseccomp")
    def test_recover_finishes_a_commit_that_was_half_applied(self):
        said = self.atomic(IO, "rm -r old; mkdir new", before=(WITHOUT_CALL, "renameat")).stderr
        self.assertIn("use --recover", said)
        self.assertFalse((self.dir / "old").exists() or (self.dir / "new").exists())
        self.atomic(OK, None, "--recover")
        self.assertTrue((self.dir / "new").is_dir())
        self.assertFalse((self.dir / ".cinnabar-files").exists())

    def test_hard_links_and_holes_are_kept_or_refused_in_a_large_folder(self):
        subprocess.run(["sh", "-ec", "ln was_file twin; fallocate -l 1M reserved;"
                        "echo > sparse; truncate -s 1M sparse"], cwd=self.dir, check=True)
        self.atomic(OK, "printf 1 > twin; chmod 600 sparse reserved; fallocate -nl 1M moved/e")
        self.assertEqual((self.dir / "was_file").read_text(), "1")
        self.assertEqual([(self.dir / name).stat().st_blocks >= 2048
                          for name in ("sparse", "reserved", "moved/e")], [False, True, True])
        for number in range(5000):
            (self.dir / "gone" / str(number)).touch()
        if json.loads(self.atomic(OK, "true", "--json").stdout)["view"] == "overlay":
            for script in "echo >> twin", "echo >> twin; rm twin", "mv twin was_file kept":
                self.assertIn("use --copy", self.atomic(USAGE, script).stderr)
            self.atomic(OK, "rm twin was_file")


class WithCopy(Atomic):
    options = ("--copy",)


@unittest.skipUnless(WITHOUT_CALL, "needs libseccomp")
class WithoutMounts(Atomic):
    prefix, options = (WITHOUT_CALL, "unshare"), ("--allow-unmounted",)

    def test_no_command_starts_without_the_option(self) -> None:
        self.options = ()
        for options in (), ("--dry-run",), ("--copy",), ("--overlay",):
            said = self.atomic(USAGE, 'rm -r "$REAL/old"', *options,
                               env={**os.environ, "REAL": str(self.dir)}).stderr
            self.assertEqual(tree(self.dir), self.before)
            self.assertIn("--allow-unmounted", said)

    def test_a_path_to_the_real_folder_is_refused(self):
        self.assertIn("names the folder", self.atomic(USAGE, f"rm -r '{self.dir}/old'").stderr)
        self.assertEqual(tree(self.dir), self.before)

    def test_changes_of_the_real_folder_are_named_after_a_failure(self) -> None:
        script = 'cd "$REAL"; echo 1 >> was_file; rm gone/c; : > kept/new; exit 1'
        said = self.atomic(REFUSED, script, env={**os.environ, "REAL": str(self.dir)}).stderr
        self.assertIn("check 'gone/c', 'kept/new', 'was_file'", said)
        self.assertNotIn("nothing was committed", said)

    def test_what_depends_on_the_place_of_the_copy_is_refused(self):
        for script in "pwd > here", 'ln -s "$PWD/kept" here', "ln -sr /etc here", ": > ../here":
            self.assertIn("here'", self.atomic(USAGE, script).stderr)
        for target in self.dir / "was_file", "../beside":
            (self.dir / "astray").symlink_to(target)
            self.assertIn("'astray'", self.atomic(USAGE, "echo 1 > astray").stderr)
            (self.dir / "astray").unlink()
        self.assertEqual(tree(self.dir), self.before)

    def test_a_survivor_of_a_killed_run_cannot_reach_the_next_view(self):
        running = self.start(f"echo \"$CINNABAR_VIEW\" > {self.top}/view")
        running.kill()
        running.wait(TIMEOUT_S)
        self.atomic(OK, f'mkdir -p "$(cat {self.top}/view)/stale"')
        self.assertEqual(tree(self.dir), self.before)

    def test_a_process_that_stays_is_named(self):
        said = self.atomic(REFUSED, "rm -r old; sleep 60 > /dev/null 2>&1 & echo $!")
        os.kill(int(said.stdout), signal.SIGKILL)
        self.assertIn(f"{int(said.stdout)} 'sleep'", said.stderr)
        self.assertEqual(tree(self.dir), self.before)

    def with_empty_proc(self, setup):
        """The words that run a command with an empty /proc, in a mount namespace of its own."""
        script = f'mount -t tmpfs none /proc; mkdir /proc/self; {setup}; exec "$@"'
        words = "unshare", "-rm", "sh", "-ec", script, "sh"
        if subprocess.run([*words, "true"]).returncode != 0:
            self.skipTest("needs a mount namespace")
        return words

    def test_an_unreadable_table_of_mounts_is_an_error(self):
        before = self.with_empty_proc("mkdir /proc/self/mounts")
        self.assertIn("/proc/self/mounts", self.atomic(IO, "rm -r old", before=before).stderr)
        self.assertEqual(tree(self.dir), self.before)

    def test_a_process_that_proc_does_not_show_is_waited_for(self):
        before = self.with_empty_proc(": > /proc/self/mounts; : > /proc/self/mountinfo")
        self.atomic(OK, "(sleep 0.5; echo 1 > late) > /dev/null 2>&1 &", before=before)
        self.assertEqual((self.dir / "late").read_text(), "1\n")

    def test_no_command_starts_if_its_orphans_would_go_unnoticed(self):
        self.prefix = WITHOUT_CALL, "prctl"
        self.assertIn("leaves processes running", self.atomic(IO, "rm -r old").stderr)
        self.assertEqual(tree(self.dir), self.before)

    def test_a_failed_check_for_a_writer_is_an_error(self):
        with open(self.dir / "was_file", "a"):
            said = self.atomic(IO, "rm was_file", before=(WITHOUT_CALL, "fstatfs")).stderr
        self.assertIn("a process is writing to", said)
        self.assertEqual(tree(self.dir), self.before)


class Usage(ProgramTest):
    def test_wrong_arguments_are_named(self):
        for code, said, words in ((USAGE, b"either a command", [self.folder]),
                                  (USAGE, b"either", ["--recover", self.folder, "--", "true"]),
                                  (IO, b"No such file", [self.pool, "--", "true"]),
                                  (IO, b"Not a directory", [PROGRAM, "--", "true"]),
                                  (IO, b"cannot run 'no-such'", [self.folder, "--", "no-such"])):
            self.assertIn(said, self.expect(code, "atomic", *words).stderr)
        self.assertEqual(os.listdir(self.folder), [])

    def test_the_draft_pool_of_a_killed_run_is_removed(self) -> None:
        staging = pathlib.Path(self.folder, ".cinnabar-files")
        for words in ["--recover", self.folder], [self.folder, "--", "true"]:
            staging.mkdir()
            # After a restart of the machine, another process may have the PID.
            (staging / f"cinnabar-creating.{os.getpid()}.0123456789abcdef").write_bytes(b"half")
            self.ok("atomic", *words)
            self.assertEqual(os.listdir(self.folder), [])

    def test_the_folder_of_a_running_participant_is_left_alone(self):
        staging = pathlib.Path(self.folder, ".cinnabar-files")
        staging.mkdir()
        descriptor = os.open(staging, os.O_RDONLY)
        self.addCleanup(os.close, descriptor)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        self.expect(LOCKED, "atomic", self.folder, "--", "true")
        self.assertEqual(os.listdir(staging), [])

    def test_the_arguments_reach_the_command_unchanged(self):
        words = ["--json", "", " a ", "[b,c]", "--", "-h"]
        self.assertEqual(self.ok("atomic", self.folder, "--", "printf", "<%s>", *words).decode(),
                         "".join(f"<{word}>" for word in words))


@unittest.skipUnless(os.getuid() == 0, "needs root to change the user")
class OrdinaryUser(ProgramTest):
    def setUp(self):
        super().setUp()
        self.program = shutil.copy(PROGRAM, self.folder)
        self.dir = pathlib.Path(self.folder, "d")
        self.dir.mkdir()
        for path in self.folder, self.dir:
            os.chown(path, 65534, 65534)

    def atomic(self, script, *options):
        done = subprocess.run([self.program, "atomic", *options, ".", "--", "sh", "-ec", script],
                              cwd=self.dir, user=65534, group=65534, extra_groups=[4321],
                              timeout=TIMEOUT_S, stderr=subprocess.PIPE, text=True)
        self.said = done.stderr
        return done.returncode

    def test_an_unreadable_result_is_not_taken_for_a_removal(self):
        self.assertEqual(self.atomic("mkdir ro; echo 1 > ro/f; chmod 444 ro/f; chmod 555 ro"), OK)
        for script in "chmod 644 ro/f .", "chmod 644 ro/f ro":
            for options in (), ("--copy",):
                self.assertNotEqual(self.atomic(script, *options), OK)
        self.assertEqual(tree(self.dir), {"ro": (False, 0o40555), "ro/f": (b"1\n", 0o100444)})

    def test_the_file_of_another_user_does_not_change_hands(self):
        shared = self.dir / "shared"
        shared.touch()
        os.chown(shared, 1234, 4321)
        shared.chmod(0o660)
        for script in "echo 1 >> shared", "mv shared moved", "chmod 600 shared":
            self.assertEqual(self.atomic(script, "--allow-unmounted"), USAGE)
        self.assertEqual(self.atomic("cp shared own", "--allow-unmounted"), OK)
        self.assertEqual((shared.read_text(), shared.stat().st_uid), ("", 1234))

    def add(self, name: str, owner: int, group: int) -> pathlib.Path:
        """Makes a directory with a file, and returns the file."""
        file = self.dir / name / "f"
        file.parent.mkdir()
        file.write_text("1")
        for path, mode in (file, 0o664), (file.parent, 0o775):
            os.chown(path, owner, group)
            path.chmod(mode)
        return file

    def test_a_second_group_is_kept(self) -> None:
        file = self.add("shared", 65534, 4321)
        script = "cd shared; sed -i s/1/11/ f; cp -p f g"
        for options in (), ("--copy",):
            self.assertEqual(self.atomic(script, *options), USAGE)
            self.assertIn("group of 'shared', and without one", self.said)
            self.assertEqual(self.atomic(script, "--allow-unmounted", *options), OK)
            self.assertEqual([path.stat().st_gid for path in file.parent.iterdir()], [4321] * 2)
        self.assertEqual(file.read_text(), "111")

    def test_a_write_below_a_directory_of_another_group_is_not_lost(self) -> None:
        file = self.add("other", 65534, 7)
        os.chown(file, 65534, 65534)
        for number in range(5001):
            (self.dir / str(number)).touch()
        self.assertEqual(self.atomic("printf 2 >> other/f || true"), OK)
        self.assertEqual(file.read_text(), "12")
        shutil.rmtree(file.parent)
        os.chown(self.dir / "1", 0, 0)
        self.assertEqual(self.atomic("echo 1 > new; mv -f new 1 || true"), OK)
        self.assertEqual((self.dir / "1").read_text(), "1\n")

    def test_a_directory_can_be_renamed(self) -> None:
        self.add("old", 65534, 65534)
        python = shutil.which("python3", path=os.defpath)
        self.assertEqual(self.atomic(f"{python} -c \"import os; os.rename('old', 'new')\""), OK)
        self.assertEqual(os.listdir(self.dir), ["new"])

    def test_a_file_that_cannot_be_tested_for_a_writer_gets_a_warning(self) -> None:
        os.chown(self.add("own", 65534, 65534), 0, 0)
        self.assertEqual(self.atomic("rm -f own/f"), OK)
        self.assertIn("cannot tell whether a process has 'own/f' open", self.said)


if __name__ == "__main__":
    unittest.main()
