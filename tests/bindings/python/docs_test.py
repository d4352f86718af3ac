"""What the documents show runs, and the types hold."""
import doctest
import pathlib
import re
import subprocess
import sys

import pytest

import cinnabar_log
from cinnabar_log import bench


def test_the_guide(source):
    result = doctest.testfile(str(source / "bindings/python/README.md"), module_relative=False,
                              optionflags=doctest.ELLIPSIS)
    assert result.failed == 0 and result.attempted > 20


def test_three_languages_write_one_log(source, build):
    examples = source / "bindings/examples"
    for count, (name, command) in enumerate([
            ("ten_lines.cpp", [build / "bindings/examples/example_ten_lines_cpp"]),
            ("ten_lines.c", [build / "bindings/examples/example_ten_lines_c"]),
            ("ten_lines.py", [sys.executable, examples / "ten_lines.py"])], 1):
        code = (examples / name).read_text().split("\n", 1)[1]
        assert code.count("\n") <= 10
        assert subprocess.check_output(command) == b"durable at LSN %d\n" % (128 * count - 64)


def test_types(source):
    package = source / "bindings/python/cinnabar_log"
    subprocess.run([sys.executable, "-m", "mypy", "--strict", package], check=True)
    stated = re.findall(r"^(?:def |class |(?=[A-Z_]+: int))(\w+)",
                        (package / "_native.pyi").read_text(), re.M)
    assert set(stated) == {name for name in dir(cinnabar_log._native) if name[0] != "_"}


def test_the_chart(source):
    subprocess.run([sys.executable, source / "bindings/examples/force_chart.py"], check=True)
    chart = pathlib.Path("force.svg").read_text()
    assert "libpmemlog" in chart and "emulated" in chart
    with pytest.raises(cinnabar_log.Error, match="--no-such"):
        bench.run("force", no_such=1)


def test_the_benchmark_of_the_bindings(source, build):
    table = subprocess.check_output(
        [sys.executable, source / "bench/bindings/calls.py", build, "3"], text=True)
    assert len(re.findall(r"\| (?:C|Python)[^|]* \| [1-9][\d,.]* \| \d", table)) == 6
