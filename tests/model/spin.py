"""Runs spin over a model of this folder."""
import os
import re
import subprocess
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))


def errors(model, *definitions):
    """How many errors spin finds, how many states there are, and what it says."""
    with tempfile.TemporaryDirectory() as folder:
        def run(*words):
            return subprocess.run(words, cwd=folder, check=True, timeout=100,
                                  stdout=subprocess.PIPE).stdout.decode()
        run(os.environ["SPIN"], *(f"-D{word}" for word in definitions), "-a",
            os.path.join(HERE, model))
        run(os.environ["COMPILER"], "-x", "c", "-w", "-DSAFETY", "-DNOREDUCE", "-o", "pan",
            "pan.c")
        told = run(os.path.join(folder, "pan"), "-m1000000", "-w20")
    if "max search depth too small" in told:
        raise AssertionError("not every state was searched:\n" + told)
    states = int(re.search(r"(\d+) states, stored", told).group(1))
    return int(re.search(r"errors: (\d+)", told).group(1)), states, told
