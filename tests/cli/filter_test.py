"""Root works on another user's files under a filter of system calls."""
import ctypes
import ctypes.util
import errno
import os
import struct
import subprocess
import unittest
from pathlib import Path

from program import IO, OK, TIMEOUT_S, ProgramTest

USER, GROUP, OTHER = 4711, 4712, 4799
KILL, ALLOW, ENOSYS = 0x80000000, 0x7FFF0000, 0x50000 | errno.ENOSYS
ACL = "system.posix_acl_access"


def under_filter(**answers):
    """The options of a run whose filter gives these answers, and allows all other calls."""
    def install():
        seccomp = ctypes.CDLL("libseccomp.so.2")
        seccomp.seccomp_init.restype = ctypes.c_void_p
        rules = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint(ALLOW)))
        for name, answer in answers.items():
            number = seccomp.seccomp_syscall_resolve_name(name.encode())
            seccomp.seccomp_rule_add(rules, ctypes.c_uint(answer), number, 0)
        assert seccomp.seccomp_load(rules) == 0

    settings = "INVOCATION_ID", "CINNABAR_PRIVILEGED_CALLS"
    return {"preexec_fn": install,
            "env": {name: value for name, value in os.environ.items() if name not in settings}}


NO_CLONE3 = under_filter(clone3=ENOSYS)
NO_CHOWN = under_filter(chown=KILL, lchown=KILL, fchown=KILL, fchownat=KILL)


def rights(path, user, group):
    script = 'test -r "$0" && printf r; test -w "$0" && printf w'
    return subprocess.run(["sh", "-c", script, path], user=user, group=group, extra_groups=[],
                          stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S).stdout


def let_write(path, user):
    """As `setfacl -m u:USER:rw` on a file of mode 0600."""
    entries = (1, 6, -1), (2, 6, user), (4, 0, -1), (16, 6, -1), (32, 0, -1)
    os.setxattr(path, ACL, struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry)
                                                           for entry in entries))


@unittest.skipUnless(os.getuid() == 0 and ctypes.util.find_library("seccomp"),
                     "needs root and libseccomp")
class Filtered(ProgramTest):
    def setUp(self):
        super().setUp()
        self.top = Path(self.folder)
        self.top.chmod(0o755)
        try:
            os.getxattr(self.top, ACL)
        except OSError as error:
            if error.errno != errno.ENODATA:
                self.skipTest("needs access control lists")
        self.create()
        self.append(b"one\n")
        os.chown(self.pool, USER, GROUP)

    def expect_rights(self, path, of_group=""):
        users = (USER, OTHER), (OTHER, GROUP), (OTHER, 0)
        self.assertEqual([rights(path, *user) for user in users], ["rw", of_group, ""], path)

    def test_a_repair_restores_the_rights_to_the_pool(self):
        for mode, of_group in (0o600, ""), (0o640, "r"):
            os.chmod(self.pool, mode)
            mirror = self.top / "mirror"
            mirror.unlink(missing_ok=True)
            self.ok("mirror", self.pool, mirror, **NO_CLONE3)
            self.expect_rights(mirror, of_group)
            for options in NO_CLONE3, NO_CHOWN, {}:
                os.unlink(self.pool)
                self.ok("check", "--repair", mirror, **options)
                self.expect_rights(self.pool, of_group)
            status = os.stat(self.pool)
            self.assertEqual((status.st_uid, status.st_gid, status.st_mode & 0o777),
                             (USER, GROUP, mode))

    def test_a_mirror_gets_the_acl_of_an_operator(self):
        let_write(self.pool, 4713)
        mirror = self.top / "mirror"
        for options in {}, NO_CLONE3:
            mirror.unlink(missing_ok=True)
            self.ok("mirror", self.pool, mirror, **options)
            self.expect_rights(mirror)
            self.assertEqual(rights(mirror, 4713, OTHER), "rw")

    def test_the_owner_can_use_a_backup_and_what_is_made_of_it(self):
        backup = self.top / "backup"
        for options in NO_CLONE3, NO_CLONE3, {}:
            self.append(b"more\n")
            self.ok("backup", self.pool, backup, **options)
        self.ok("restore", "--from", backup, self.top / "filtered", **NO_CLONE3)
        self.ok("restore", "--from", backup, self.top / "unfiltered")
        self.ok("copy", self.top / "filtered", self.top / "copy")
        for path in self.top.rglob("*"):
            self.expect_rights(path)

    def test_an_archive_accepts_its_own_folder_and_no_other_users(self):
        archive = self.top / "archive"
        for options in NO_CLONE3, NO_CLONE3, {}:
            self.ok("archive", self.pool, archive, **options)
        for path in self.top.rglob("*"):
            self.expect_rights(path)
        os.chown(self.pool, OTHER, OTHER)
        self.assertIn(b"cannot write to", self.expect(IO, "archive", self.pool, archive).stderr)

    def test_a_file_system_without_acls_gets_the_owner_itself(self):
        place = self.top / "ramfs"
        place.mkdir()
        if subprocess.run(["mount", "-t", "ramfs", "-o", "mode=755", "none", place]).returncode:
            self.skipTest("needs to mount a ramfs")
        self.addCleanup(subprocess.run, ["umount", "-l", place])
        self.ok("copy", self.pool, place / "copy", **NO_CLONE3)
        self.ok("backup", self.pool, place / "backup", **NO_CLONE3)
        self.ok("mirror", self.pool, place / "mirror", **NO_CLONE3)
        for path in place.rglob("*"):
            self.expect_rights(path)

    def test_atomic_copies_links_and_special_files(self):
        folder = self.top / "folder"
        folder.mkdir()
        for name, owner in ("own", 0), ("foreign", USER):
            (folder / name).symlink_to("file")
            os.mkfifo(folder / f"{name}-pipe")
            for path in folder / name, folder / f"{name}-pipe":
                os.lchown(path, owner, owner)
        # A filter may tell the calls apart.
        for options in NO_CHOWN, under_filter(lchown=KILL), NO_CLONE3:
            self.expect(OK, "atomic", "--copy", folder, "--", "sh", "-c", "echo 1 >> file",
                        cwd=folder, **options)
        self.assertEqual((folder / "file").read_text(), "1\n" * 3)
        self.ok("atomic", "--copy", folder, "--", "mv", "foreign", "moved", cwd=folder, **NO_CLONE3)
        self.assertEqual((folder / "moved").lstat().st_uid, USER)


if __name__ == "__main__":
    unittest.main()
