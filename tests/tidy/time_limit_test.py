"""tests/time_limit.cmake shortens long time limits, and changes no other property."""
import json
import os
import pathlib
import subprocess
import tempfile
import unittest

TESTS = f"""
include("{pathlib.Path(__file__).resolve().parents[1]}/time_limit.cmake")
add_test(long true)
add_test(short true)
set_tests_properties(long PROPERTIES ENVIRONMENT "A=900;B=two words" TIMEOUT "900" COST 1000)
set_tests_properties(short PROPERTIES TIMEOUT 20)
"""


def properties(seconds):
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "CTestTestfile.cmake").write_text(TESTS)
        listed = subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=folder,
                                         env=dict(os.environ, CINNABAR_TEST_SECONDS=seconds))
    return [{one["name"]: one["value"] for one in test["properties"]
             if one["name"] != "WORKING_DIRECTORY"} for test in json.loads(listed)["tests"]]


class TimeLimit(unittest.TestCase):
    def test_only_a_longer_limit_changes(self):
        long, short = properties("")
        self.assertEqual(long, {"ENVIRONMENT": ["A=900", "B=two words"], "TIMEOUT": 900,
                                "COST": 1000})
        self.assertEqual(properties("300"), [long | {"TIMEOUT": 300}, short])


if __name__ == "__main__":
    unittest.main()
