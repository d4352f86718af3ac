"""Header, list of symbols and library agree; and each function bears nulls and stale handles."""
import ctypes
import re
import subprocess

import pytest


@pytest.fixture
def header(source):
    return re.sub("//.*", "", (source / "bindings/c/include/cinnabar.h").read_text())


@pytest.fixture
def library(build):
    return ctypes.CDLL(build / "bindings/c/libcinnabar.so")


def test_the_library_shows_what_the_header_names_and_no_more(header, source, library):
    named = sorted(re.findall(r"\b(cnb_\w+)\(", header))
    assert sorted(re.findall(r"cnb_\w+", (source / "bindings/c/cinnabar.map").read_text())) == named
    shown = subprocess.check_output(["nm", "-Dj", "--defined-only", library._name], text=True)
    assert set(shown.split()) == {"CINNABAR_1", *(name + "@@CINNABAR_1" for name in named)}


def test_each_error_of_the_engine_has_its_constant(header, source, library):
    library.cnb_error_name.restype = ctypes.c_char_p
    codes = {name.lower(): int(code) for name, code in re.findall(r"CNB_E_(\w+) = (-\d+)", header)}
    engine = (source / "engine/include/cinnabar/result.hpp").read_text()
    assert {*re.findall(r"(\w+) = \d+,", engine), "closed", "busy", "no_memory"} == set(codes)
    for name, code in [*codes.items(), ("unknown", 0), ("unknown", -2**31)]:
        assert library.cnb_error_name(code).decode() == name


@pytest.mark.parametrize("handle", [0, 12345 << 24 | 1, -1])
def test_each_function_refuses_nulls_and_what_is_no_handle(header, library, handle):
    functions = re.findall(r"^int32_t (cnb_\w+)\((\w+)", header, re.MULTILINE)
    assert len(functions) > 50
    for name, first in functions:
        if name != "cnb_close":
            words = [handle if first.startswith("cnb_") else 0] + [0] * 10
            assert library[name](*map(ctypes.c_void_p, words)) in (-310001, -310101), name
