"""One program, not linked anew, on the real libpmemlog and on ours; and the real one's pools."""
import concurrent.futures
import fcntl
import functools
import itertools
import json
import lzma
import os
import pathlib
import random
import shutil
import subprocess

import pytest

CREATE, CAPACITY = f"create:{2 << 20}", (2 << 20) - 8192


@pytest.fixture
def real(build):
    def run(path, words, **environment):
        done = subprocess.run([build / "tests/bindings/pmemlog_user", path, *words.split()],
                              env=environment, stdout=subprocess.PIPE, text=True)
        assert done.returncode == 0 or "DIE_AT" in environment and done.returncode == 9
        return done.stdout.splitlines()
    return run


@pytest.fixture
def ours(real, build):
    return lambda *words, **more: real(*words, LD_LIBRARY_PATH=build / "bindings/pmemlog", **more)


def cinnabar(*words):
    return subprocess.run(["cinnabar", *words], capture_output=True)


@pytest.mark.parametrize("words", [
    f"open check create:0 create:4096 {CREATE} second close {CREATE} check version:1:1 version:2:0",
    f"{CREATE} append:9 check close check",
    "create:3000001 nbyte tell walk walk:7 append:0 appendv:3:4 walk walk:2 walk:2:1 walk:99",
    f"{CREATE} append:{CAPACITY + 1} append:{CAPACITY} append:0 append:1 close open walk",
    f"{CREATE} fill:1 close open walk:4096 rewind walk close open fill:8161 walk",
])
def test_both_answer_alike(real, ours, words):
    # Two million appends would spend most of their time in the real library's msync.
    no_msync = {"PMEM_IS_PMEM_FORCE": "1"} if "fill:1 " in words else {}
    assert ours("new", words) == real("old", words, **no_msync)
    assert os.stat("new").st_mode == os.stat("old").st_mode
    assert cinnabar("check", "new").returncode == 0
    assert sorted(os.listdir()) == ["new", "old"]


def test_the_golden_log_opens_whole(real, ours):
    golden = pathlib.Path(__file__).parents[2] / "golden/pmemlog-1.pool.xz"
    pathlib.Path("new").write_bytes(lzma.decompress(golden.read_bytes()))
    real("old", f"{CREATE} append:9 rewind append:5 append:300000 appendv:3:4")
    words = "open nbyte tell walk append:7 close open walk"
    assert ours("new", words) == real("old", words)


def test_both_answer_alike_at_random(real, ours):
    seed = int(os.environ.get("CINNABAR_SEED", random.getrandbits(32)))
    print(f"CINNABAR_SEED={seed}")
    draw = random.Random(seed)
    verbs = draw.choices(["append", "appendv", "walk", "tell", "rewind", "close open"],
                         [20, 20, 3, 3, 1, 1], k=1500)
    words = "create:0 " + " ".join(
        f"{verb}:{draw.getrandbits(draw.randrange(21))}:{draw.getrandbits(14)}" for verb in verbs)
    for name in "new", "old":
        os.symlink(name + ".prepared", name)
        pathlib.Path(name).write_bytes(bytes(2 << 20))
    assert ours("new", words, PMEM_IS_PMEM_FORCE="1") == real("old", words)
    assert os.path.islink("new")


def prepare(path, size=2 << 20, head=b"", mode=0o604):
    """Only the first page has to be zero."""
    pathlib.Path(path).write_bytes((head.ljust(4096, b"\0") + b"\xa5" * size)[:size])
    os.chmod(path, mode)


def prepare_in(folder, mode):
    os.mkdir(folder)
    prepare(folder + "/log", mode=0o666)
    os.chmod(folder, mode)
    return folder + "/log"


PLACES = {
    "missing": lambda at: at,
    "no folder": lambda at: at + "/log",
    "folder": os.mkdir,
    "below a file": lambda at: prepare(at) or at + "/log",
    "long name": lambda at: at + "x" * 300,
    "loop": lambda at: os.symlink(at, at),
    "dangling link": lambda at: os.symlink(at + ".none", at),
    "small": lambda at: prepare(at, size=1 << 20, mode=0o666),
    "odd size": lambda at: prepare(at, size=3_000_001, mode=0o666),
    "not zero": lambda at: prepare(at, head=b"\0\1", mode=0o666),
    "read-only": lambda at: prepare(at, mode=0o444),
    "read-only folder": lambda at: prepare_in(at, 0o555),
    "new in a read-only folder": lambda at: prepare_in(at, 0o555) + ".new",
}


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("create", ["create:0", CREATE])
def test_both_treat_a_path_alike(real, ours, place, create):
    os.chmod(".", 0o777)
    words = ("user:54321 " if os.getuid() == 0 else "") + f"open {create} close open close check"
    old, new = (PLACES[place](name) or name for name in ("old", "new"))
    assert ours(new, words) == real(old, words)


def test_a_prepared_file_stays_the_same_file(ours):
    prepare("pool")
    os.link("pool", "link")
    if os.getuid() == 0:
        os.chown("pool", 54321, 54321)
    before = os.stat("pool")
    assert ours("pool", "create:0 append:9 nbyte") == ["0", "0", str(CAPACITY)]
    assert os.stat("pool")[:6] == before[:6], "mode, inode, device, links, owner and group"
    assert ours("link", "open tell") == ["0", "9"]
    assert cinnabar("check", "pool").returncode == 0
    assert sorted(os.listdir()) == ["link", "pool"]


def test_a_locked_file_is_not_formatted(real, ours):
    prepare("pool")
    with open("pool") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert ours("pool", "create:0") == real("pool", "create:0") == ["EAGAIN"]


def test_one_of_several_creators_wins(ours):
    def create(_):
        while (answer := ours("pool", "create:0")) == ["EAGAIN"]:
            pass
        return answer

    prepare("pool")
    with concurrent.futures.ThreadPoolExecutor(4) as threads:
        said = list(threads.map(create, range(4)))
    assert said.count(["0"]) == 1
    assert ours("pool", "open nbyte") == ["0", str(CAPACITY)]


@pytest.mark.parametrize("as_disk", [False, True])
def test_a_kill_at_each_msync_leaves_whole_appends(ours, build, as_disk):
    if as_disk:
        ours = functools.partial(ours, CINNABAR_TEST_AS_DISK="1")

    # LD_PRELOAD cannot hold a path with a space.
    library = os.open(build / "tests/bindings/libdying_msync.so", os.O_RDONLY)

    def killed(path, words, at):
        return ours(path, words, DIE_AT=str(at), LD_PRELOAD=f"/proc/{os.getpid()}/fd/{library}")

    ours("torn", f"{CREATE} append:5 close")
    for at in itertools.count(1):  # until an append is torn: the next one rewrites
        killed("torn", "open append:2000000", at)
        stream = f"pmemlog-{CAPACITY}-1"
        if len(cinnabar("dump", "torn", "--stream", stream).stdout) > 6:
            break
    assert ("/memfd:cinnabar (deleted)" in pathlib.Path("files").read_text()) == as_disk
    assert ours("torn", "open tell")[1] == "5"
    sizes = [5, 5, 600_005, 1_200_005, 0, 7, 7]  # behind so many words
    for at in itertools.count(1):
        shutil.copy("torn", "pool")
        done = len(killed("pool", "open append:600000 append:600000 rewind append:7", at))
        _, size, _, walk = ours("pool", "open tell append:3 walk")
        assert int(size) in sizes[done:done + 2] and walk.endswith(f" 0 wrong: {int(size) + 3}")
        if done == 5:
            break
    assert at > 20


def test_misuse_has_an_errno(ours):
    assert ours("pool", f"tell {CREATE} append:1 within close close tell") == [
        "EINVAL", "0", "0", "EDEADLK", "0", "0", "EBADF"]
    cinnabar("create", "other")
    assert ours("other", "open") == ["EINVAL"]


def test_damage_is_found(ours):
    ours("pool", f"{CREATE} append:251 append:1 close")
    pool = pathlib.Path("pool")
    pool.write_bytes(pool.read_bytes().replace(bytes(range(100)), bytes(100)))
    assert ours("pool", "check open") == ["0", "EINVAL"]


@pytest.mark.parametrize("writes", ["", "append:9 rewind appendv:70000:1", "fill:4096"])
def test_a_pool_of_the_real_one_is_imported(real, ours, writes):
    size = real("old", f"create:{8 << 20} {writes} tell close")[-2]
    before = pathlib.Path("old").read_bytes()
    assert "cinnabar import-pmemlog" in ours("old", "open why")[1]
    said = json.loads(cinnabar("import-pmemlog", "old", "new", "--json").stdout)
    assert said["imported_bytes"] == int(size) and pathlib.Path("old").read_bytes() == before
    assert os.stat("new").st_mode == os.stat("old").st_mode
    words = "open nbyte walk append:5 walk:1000"
    assert ours("new", words) == real("old", words)


def test_what_cannot_be_imported_leaves_nothing(real):
    def refused(text, file="bad", to="new"):
        done = cinnabar("import-pmemlog", file, to)
        assert text in done.stderr.decode() and not os.path.exists("new")
        return done.returncode

    real("old", f"{CREATE} append:9 close")
    old = pathlib.Path("old").read_bytes()
    assert refused("No such file") == refused("not a single", ".") == 2
    assert refused("exists", "old", "old") and refused("none", "old", "none/new")
    for code, text, bad in ((2, "not a single", b""), (3, "is truncated", old[:9000]),
                            (6, "format 2", old[:8] + b"\2" + old[9:]),
                            (3, "corrupt", old[:4118] + b"\1" + old[4119:])):
        pathlib.Path("bad").write_bytes(bad)
        assert refused(text) == code
    with open("old") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert refused("is open", "old") == 5
