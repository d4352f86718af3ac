"""Makes the manual pages from the programs' own model of their verbs and options, as --help does.

Usage: manual.py FOLDER_OF_PROGRAMS FOLDER_OF_PAGES
"""
import gzip
import json
import pathlib
import re
import subprocess
import sys
from typing import Any

PROGRAMS, PAGES = map(pathlib.Path, sys.argv[1:])
# A build may lack the program that has these verbs.
NODE_PROGRAM, NODE_VERBS = "cinnabar-node", ("serve", "txn", "kv")
HAS_NODE_PROGRAM = (PROGRAMS / NODE_PROGRAM).exists()


def said(program: str, *words: str) -> str:
    done = subprocess.run([PROGRAMS / program, *words], capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{program} {' '.join(words)} has failed: {done.stderr.strip()}")
    return done.stdout


def roff(text: str) -> str:
    return "\\&" + text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq")


def lines_of(block: dict[str, str]) -> list[str]:
    text = roff(block["text"])
    return {"heading": [".SH " + block["text"].split(",")[0].upper().replace("-", "\\-")],
            "paragraph": [".PP", text],
            "item": [".IP \\(bu 2", text],
            "row": [".TP", f"\\fB{roff(block['term'])}\\fR", text],
            "example": [".nf", text, ".fi"]}[block["kind"]]


def write_page(words: list[str], version: str) -> str:
    """Also writes the pages of the verbs below, and returns the name of this one."""
    verb: dict[str, Any] = json.loads(said(*words, "--help=json"))
    name, description = "-".join(words), verb["description"]
    lines = [f'.TH {name.upper()} 1 "" "{version}"', ".ad l",
             ".SH NAME", f"{name} \\- {roff(re.split('[:;]', description)[0])}",
             ".SH SYNOPSIS", roff(verb["usage"]), ".SH DESCRIPTION", roff(description)]
    for block in verb["blocks"]:
        lines += lines_of(block)
    others = ["cinnabar"] if name != "cinnabar" else []
    others += [write_page([*words, below], version) for below in verb["verbs"]
               if name != NODE_PROGRAM and (HAS_NODE_PROGRAM or below not in NODE_VERBS)]
    lines += [".SH SEE ALSO", ",\n".join(f"\\fB{roff(other)}\\fR(1)" for other in others), ""]
    (PAGES / f"{name}.1.gz").write_bytes(gzip.compress("\n".join(lines).encode(), mtime=0))
    return name


PAGES.mkdir(exist_ok=True)
for top in ["cinnabar"] + [NODE_PROGRAM] * HAS_NODE_PROGRAM:
    write_page([top], said("cinnabar", "--version").strip())
