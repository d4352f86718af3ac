"""A virtual machine whose power fails when the test says so: QEMU emulates a PC with an NVDIMM, a
disk and a virtio-pmem device, each of which is a file. The guest's memory is gone with the process;
what is in the files stays, and the next boot finds it."""
import itertools
import lzma
import os
import pathlib
import re
import select
import shutil
import subprocess
import time

QEMU = "qemu-system-x86_64"
# Every guest loads these modules, and those that they depend on.
MODULES = "nd_pmem nfit virtio_pci virtio_blk virtio_pmem".split()
BOOT_S = 100  # a boot takes three seconds on an idle machine
SIZES = {"nvdimm": 192 << 20, "disk": 128 << 20, "vpmem": 64 << 20}
END = "guest: end, code "  # init says so
WRONG = "wrong: "          # guest.cpp
CRASHED = 3               # what QEMU returns after the guest's write of 1 to isa-debug-exit

HERE = pathlib.Path(__file__).parent
transcript = []  # of all boots of this process


class Missing(Exception):
    """A part that this machine does not have."""


class Failure(Exception):
    """What was expected did not happen."""


def expect(condition, text):
    if not condition:
        raise Failure(text)


class Kernel:
    """An unpacked kernel package. The name of its folder is its series, such as 6.12."""

    def __init__(self, folder):
        self.series = folder.name
        images = sorted(folder.glob("boot/vmlinuz-*"))
        if not images:
            raise Missing(f"no kernel in {folder}; tools/setup unpacks those that apt offers")
        self.image = images[-1]
        self.files = {module_name(path.name): path for path in folder.rglob("*.ko*")}
        self.built_in = {module_name(line) for path in folder.rglob("modules.builtin")
                         for line in path.read_text().split()}

    def modules(self, names):
        """Returns {name: contents} of the modules and their dependencies, in loading order."""
        found = {}
        for name in map(module_name, names):
            if name in self.built_in:
                continue
            expect(name in self.files, f"Linux {self.series} has no module {name}")
            contents = self.files[name].read_bytes()
            if self.files[name].suffix == ".xz":
                contents = lzma.decompress(contents)
            needed = re.search(rb"\0depends=([^\0]*)", contents).group(1).decode()
            found |= self.modules(filter(None, needed.split(","))) | {name: contents}
        return found


def module_name(file):
    return os.path.basename(file).split(".")[0].replace("-", "_")


def which(program):
    """Finds a program, also in the folders that only root has in its path."""
    path = shutil.which(program, path=os.environ.get("PATH", "") + ":/usr/sbin:/sbin")
    if path is None:
        raise Missing(f"no {program}; tools/setup installs it")
    return path


def libraries_of(program):
    """The shared libraries of a program, with the loader."""
    said = subprocess.run(["ldd", program], check=True, capture_output=True, text=True).stdout
    if "not found" in said:
        raise Failure(f"ldd {program}:\n{said}")
    return set(re.findall(r"^\s*(?:\S+ => )?(/.*) \(0x\w+\)$", said, re.MULTILINE))


def pack(archive, root, names, *options):
    subprocess.run([which("cpio"), "--quiet", "-o", "-H", "newc", "-F", archive, *options],
                   cwd=root, input="\n".join(names).encode(), check=True)


def build_initramfs(to, kernel, programs, modules):
    """Packs init, busybox, the modules, and the programs with their libraries."""
    root = to.with_suffix(".root")
    for folder in ("bin", "usr/bin", "modules", "dev", "proc", "sys"):
        (root / folder).mkdir(parents=True)
    shutil.copy(HERE / "init", root / "init")
    shutil.copy(which("busybox"), root / "bin/busybox")
    for program in map(which, programs):
        subprocess.run(["strip", "-o", root / "usr/bin" / os.path.basename(program), program],
                       check=True)
        for library in libraries_of(program):
            (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, root / library[1:])
    loaded = kernel.modules([*MODULES, *modules])
    for name, contents in loaded.items():
        (root / f"modules/{name}.ko").write_bytes(contents)
    (root / "modules/order").write_text("\n".join(loaded) + "\n")
    pack(to, root, [str(path.relative_to(root)) for path in sorted(root.rglob("*"))])
    shutil.rmtree(root)


class Machine:
    """The files of one machine. Its devices are copied from a template, or are empty.

    programs  paths, or names of the host's programs, which the guest finds in /usr/bin
    modules   what the guest loads besides MODULES
    """

    def __init__(self, folder, kernel, programs, modules=(), template=None):
        self.folder = pathlib.Path(folder).absolute()
        self.kernel = kernel
        self.initramfs = self.folder / "initramfs"
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True)
        build_initramfs(self.initramfs, kernel, programs, modules)
        for name, size in SIZES.items():
            if template:
                subprocess.run(["cp", "--sparse=always", template / name, self.folder / name],
                               check=True)
            else:
                (self.folder / name).touch()
                os.truncate(self.folder / name, size)

    def boot(self, job, **options):
        return Boot(self, job, **options)

    def run(self, job, **options):
        """Boots, runs the job to its end, and returns what it said."""
        with self.boot(job, **options) as boot:
            return boot.wait_end()


class Boot:
    """One life of a machine: from power on to the end of its job, a crash or a power failure.

    job          shell, run by init
    persistence  of the NVDIMM: "mem-ctrl", the caches are lost; "cpu", they are not
    kept         False: what the guest stores to the NVDIMM goes nowhere
    virtio       are there the disk and the virtio-pmem device too?
    labels       True: the NVDIMM has a label area, as real ones do; it starts uninitialised
    memory_mib   the guest's ordinary memory
    arguments    more words for the kernel's command line
    seconds      how long the boot and the job may take
    prints       a regular expression; lines that contain it are printed at once
    """

    def __init__(self, machine, job, seconds=BOOT_S, prints=None, **hardware):
        self.began = time.monotonic()
        self.seconds = seconds
        self.prints = prints
        self.pending = b""
        self.lines = []
        note(f"--- boot of Linux {machine.kernel.series}, {hardware}: {job.strip()}")
        # Of several files with one name in an initramfs, the kernel keeps the last.
        (machine.folder / "job").write_text(job + "\n")
        pack(machine.initramfs, machine.folder, ["job"], "--append")
        self.process = subprocess.Popen(
            self.command(machine, **hardware), stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def command(self, machine, persistence="mem-ctrl", kept=True, virtio=False, labels=False,
                memory_mib=256, arguments=""):
        # no_timer_check: on a busy host the ticks come too late for the kernel's test of them.
        append = ("console=ttyS0 quiet panic=-1 no_timer_check norandmaps mitigations=off " +
                  arguments)
        # Not even a driver that is killed leaves it behind.
        words = [which("setpriv"), "--pdeathsig", "KILL", which(QEMU),
                 "-machine", f"q35,nvdimm=on,nvdimm-persistence={persistence}",
                 "-accel", "tcg", "-cpu", "max", "-smp", "1",
                 "-m", f"{memory_mib}M,slots=2,maxmem={memory_mib + 768}M",
                 "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot",
                 "-serial", "stdio", "-device", "isa-debug-exit,iobase=0xf4,iosize=0x04",
                 "-kernel", machine.kernel.image, "-initrd", machine.initramfs, "-append", append,
                 *memory("nvdimm", machine, kept), "-device",
                 "nvdimm,id=dimm,memdev=nvdimm" + (",label-size=16M" if labels else "")]
        if virtio:
            # What the guest writes is in the file; its flushes need not reach the host's own disk.
            words += ["-drive", f"file={machine.folder / 'disk'},format=raw,if=none,id=disk,"
                                "cache=unsafe",
                      "-device", "virtio-blk-pci,drive=disk",
                      *memory("vpmem", machine, True), "-device", "virtio-pmem-pci,memdev=vpmem"]
        return words

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        """Power failure: at once, for the guest. Then takes what it had said before."""
        if self.process.poll() is None:
            self.process.kill()
        self.drain()
        note(f"    QEMU ended with {self.process.wait()}")

    def drain(self):
        while not self.process.stdout.closed and self.read_some(None):
            pass

    def read_some(self, until):
        """Reads what there is, or waits for it; False at the end or when the time has come."""
        wait = None if until is None else until - time.monotonic()
        if wait is not None and wait <= 0:  # also while there is always something to read
            return False
        if not select.select([self.process.stdout], [], [], wait)[0]:
            return False
        data = os.read(self.process.stdout.fileno(), 1 << 16)
        if not data:
            self.process.stdout.close()
            return False
        *whole, self.pending = (self.pending + data).split(b"\n")
        for line in whole:
            self.lines.append(line.decode(errors="replace").rstrip("\r"))
            note(f"{time.monotonic() - self.began:8.3f} s  {self.lines[-1]}")
            if self.prints and re.search(self.prints, self.lines[-1]):
                print(self.lines[-1], flush=True)
        return True

    def wait_for(self, start):
        """Until a line starts so, or as one of several; returns that line."""
        seen = 0
        while True:
            for line in self.lines[seen:]:
                if line.startswith(start):
                    return line
                expect(not line.startswith((WRONG, END)), f"no '{start}' came, but '{line}'")
            seen = len(self.lines)
            if not self.read_some(self.began + self.seconds):
                raise Failure(f"{self.why_silent()} before the guest said '{start}'")

    def wait_end(self):
        """Until the job says that it is done; returns all that was said."""
        line = self.wait_for(END)
        wrong = [said for said in self.lines if said.startswith(WRONG)]
        expect(not wrong, f"the job says {wrong}")
        expect(line == END + "0", f"the job failed: {line}")
        return self.lines

    def wait_crash(self):
        """Until the guest has cut its own power."""
        while self.read_some(self.began + self.seconds):
            pass
        for line in self.lines:
            expect(not line.startswith((WRONG, END)), f"no crash came, but '{line}'")
        expect(self.process.stdout.closed and self.process.wait() == CRASHED,
               f"{self.why_silent()} before the guest crashed")
        return self.lines

    def why_silent(self):
        if not self.process.stdout.closed:
            return f"{self.seconds} s passed"
        return f"QEMU ended with {self.process.wait()}"

    def kill_after(self, seconds):
        """Lets it go on for so long, kills it, and returns all that was said."""
        until = time.monotonic() + seconds
        while self.read_some(until):
            pass
        expect(self.process.poll() is None, "QEMU ended before it was killed")
        self.kill()
        return self.lines


def memory(name, machine, kept):
    share = "on" if kept else "off"
    return ["-object", f"memory-backend-file,id={name},share={share},size={SIZES[name]},"
                       f"mem-path={machine.folder / name}"]


def note(line):
    transcript.append(line)


def print_transcript():
    """Of many acknowledgements in a row the first and the last ones."""
    for acknowledged, group in itertools.groupby(
            transcript, lambda line: re.search(r" s  (forced|lazy) \d+$", line) is not None):
        lines = list(group)
        if acknowledged and len(lines) > 10:
            lines[3:-3] = [f"    ({len(lines) - 6} more)"]
        print("\n".join(lines))
