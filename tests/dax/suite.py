"""What the tests in the guest share: their environment, their machines and their command line.

The environment names CINNABAR_PROGRAM, DAX_GUEST (guest.cpp), CINNABAR_KERNEL_DIR (tools/kernel),
and DAX_FOLDER for the machines' files."""
import os
import pathlib
import random
import sys
import time
import traceback

import machine
from machine import Kernel, Machine, Missing

FOLDER = pathlib.Path(os.environ["DAX_FOLDER"])
KERNELS = pathlib.Path(os.environ["CINNABAR_KERNEL_DIR"])
PROGRAMS = [os.environ["CINNABAR_PROGRAM"], os.environ["DAX_GUEST"], "mke2fs"]
# The arguments of new_machine for a guest that runs ndctl, or uses device DAX or memmap=.
NDCTL = {"programs": [*PROGRAMS, "ndctl"], "modules": ["device_dax", "dax_pmem", "nd_e820"]}


def all_series():
    """The kernel series that are unpacked, oldest first. The oldest is Debian's default."""
    names = [path.parent.name for path in KERNELS.glob("[0-9]*/boot")]
    if not names:
        raise Missing(f"no kernel in {KERNELS}; tools/setup unpacks those that apt offers")
    return sorted(names, key=lambda name: [int(part) for part in name.split(".")])


def new_machine(name, series=None, programs=PROGRAMS, **options):
    """The options are those of Machine."""
    return Machine(FOLDER / name, Kernel(KERNELS / (series or all_series()[0])), programs,
                   **options)


def seed_of_run():
    seed = int(os.environ.get("CINNABAR_SEED", random.randrange(2**32)))
    print(f"CINNABAR_SEED={seed}", flush=True)
    return seed


def main(*tests):
    """Calls the test that the first argument names with the other arguments, and exits."""
    name, *arguments = sys.argv[1:]
    began = time.monotonic()
    try:
        {test.__name__: test for test in tests}[name](*arguments)
    except Missing as missing:
        print(f"skipped: {missing}")
        sys.exit(77)
    except Exception:
        machine.print_transcript()
        traceback.print_exc()
        sys.exit(1)
    boots = sum(line.startswith("--- boot") for line in machine.transcript)
    print(f"{name}: {boots} boots, {time.monotonic() - began:.1f} s")
