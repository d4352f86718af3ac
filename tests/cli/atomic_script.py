"""Makes seeded random changes in the working directory: atomic_script.py SEED COUNT EXIT_CODE."""
import errno
import os
import random
import stat
import struct
import sys

PLACES = [*"abcd", "x", "y", *(f"{top}/{name}" for top in "xy" for name in "abz"), "x/z/a"]
# A direct run gets these too. Any other error ends the script.
USUAL = {errno.ENOENT, errno.EEXIST, errno.ENOTDIR, errno.EISDIR, errno.ENOTEMPTY, errno.EACCES,
         errno.ELOOP, errno.ENODATA, errno.ENOTSUP, errno.EINVAL, errno.EPERM}


def write(path, flags, offset, text):
    file = os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o666)
    os.pwrite(file, text, offset)
    os.close(file)


def change(dice):
    path, other, number = dice.choice(PLACES), dice.choice(PLACES), dice.randrange(1, 1000)
    text = b"%d" % number
    entries = (1, 7, -1), (2, number % 8, os.getuid()), (4, 0, -1), (16, 7, -1), (32, 0, -1)
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    modes = (0o700, 0o2775, 0o1777, 0o555) if os.path.isdir(path) else (0o600, 0o444, 0o4755)
    owner = number if os.getuid() == 0 else -1
    dice.choice([
        lambda: write(path, os.O_TRUNC, 0, text),
        lambda: write(path, os.O_APPEND, 0, text),
        lambda: write(path, 0, number * 300 if number % 2 else 0, text),
        lambda: os.truncate(path, number * 20),
        lambda: os.mkdir(path),
        lambda: (os.rmdir if stat.S_ISDIR(os.lstat(path).st_mode) else os.unlink)(path),
        lambda: os.rename(path, other),
        lambda: os.link(path, other, follow_symlinks=False),
        lambda: os.symlink(other, path),
        lambda: os.chmod(path, modes[number % len(modes)]),
        lambda: os.lchown(path, owner, owner),
        lambda: os.utime(path, (number, number), follow_symlinks=False),
        lambda: os.setxattr(path, "user.note", text),
        lambda: os.removexattr(path, "user.note"),
        lambda: os.setxattr(path, "system.posix_acl_access", acl),
        lambda: os.setxattr(os.path.dirname(path), "system.posix_acl_default", acl),
    ])()


def main():
    dice = random.Random(sys.argv[1])
    for _ in range(int(sys.argv[2])):
        try:
            change(dice)
        except OSError as error:
            if error.errno not in USUAL:
                raise
    sys.exit(int(sys.argv[3]))


main()
