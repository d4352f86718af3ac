"""Makes the manual pages of what the programs say to --help, so the two never disagree.

Usage: manual.py FOLDER_OF_PROGRAMS FOLDER_OF_PAGES
"""
import gzip
import pathlib
import re
import subprocess
import sys

PROGRAMS, PAGES = map(pathlib.Path, sys.argv[1:])


def said(program, *words):
    done = subprocess.run([PROGRAMS / program, *words], capture_output=True, text=True)
    return done.stdout if done.returncode == 0 else ""  # a verb that this build does not have


def roff(text):
    return "\\&" + text.strip().replace("\\", "\\e").replace("-", "\\-")


def section(block):
    """A heading with terms below it, or prose."""
    heading, _, rest = block.partition("\n")
    if not (heading.endswith(":") and re.match(r"  \S", rest)):
        return [".PP", *map(roff, block.splitlines())]
    lines = [f".SH {re.match(r'[^,:]+', heading)[0].upper()}"]
    for entry in re.split(r"\n(?=  \S)", rest):
        term, *meaning = re.split(r"\s{2,}", entry.strip())
        lines += [".TP", f"\\fB{roff(term)}\\fR", roff(" ".join(meaning))]
    return lines


def write_page(words, with_verbs=True):
    """Returns its name; None: there is no such verb."""
    text, name = said(*words, "--help"), "-".join(words)
    if not text:
        return None
    what, usage, rest = re.match(r"(.*?)\nUsage: (.*?)\n(.*)", text, re.DOTALL).groups()
    lines = [f'.TH {name.upper()} 1 "" "{said("cinnabar", "--version").strip()}"', ".ad l",
             ".SH NAME", f"{name} \\- {roff(re.split('[:;]', what)[0])}", ".SH SYNOPSIS",
             roff(usage), ".SH DESCRIPTION", roff(what)]
    others = ["cinnabar"] if name != "cinnabar" else []
    for block in re.split(r"\n\n+", rest.strip()):
        lines += section(block)
        if with_verbs and usage.endswith("SUBCOMMAND") and re.match(r".*:\n  [a-z]", block):
            others += [write_page([*words, verb]) for verb in re.findall(r"^  (\S+)", block, re.M)]
    lines += [".SH SEE ALSO", ",\n".join(f"\\fB{roff(one)}\\fR(1)" for one in others if one), ""]
    (PAGES / f"{name}.1.gz").write_bytes(gzip.compress("\n".join(lines).encode(), mtime=0))
    return name


PAGES.mkdir(exist_ok=True)
if not write_page(["cinnabar"]):
    sys.exit("cinnabar --help has failed")
if (PROGRAMS / "cinnabar-node").exists():
    write_page(["cinnabar-node"], with_verbs=False)
