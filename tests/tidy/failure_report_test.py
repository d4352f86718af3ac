"""Runs tools/test in a small project of its own: the end of its output explains each failure."""
import pathlib
import shutil
import subprocess
import tempfile
import unittest

TOOLS = pathlib.Path(__file__).resolve().parents[2] / "tools"
TESTS = """
enable_testing()
add_test(NAME wrong COMMAND sh -c "echo CINNABAR_SEED=17; seq 1000; printf unfinished; exit 1")
add_test(NAME hung COMMAND sh -c "echo --seed 23; exec sleep 100")
set_tests_properties(hung PROPERTIES TIMEOUT 3)
add_test(NAME absent COMMAND no-such-program)
add_test(NAME right COMMAND echo CINNABAR_SEED=99)
"""


class FailureReport(unittest.TestCase):
    def end_of_run(self, project):
        root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "tools").mkdir()
        for name in "test", "failed_tests":
            shutil.copy(TOOLS / name, root / "tools")
        (root / "tools/setup").symlink_to(shutil.which("true"))
        (root / "CMakeLists.txt").write_text(
            "cmake_minimum_required(VERSION 3.25)\nproject(small NONE)\n" + project)
        done = subprocess.run([root / "tools/test"], capture_output=True, text=True)
        self.assertEqual(done.returncode, 1, done)
        return done.stdout.partition("== what failed\n")[2]

    def test_each_failed_test_has_its_name_seed_and_last_lines(self):
        end = self.end_of_run(TESTS)
        self.assertIn("FAILED: wrong (Failed)\n    CINNABAR_SEED=17\n    | 977\n", end)
        self.assertIn("    | 1000\n    | unfinished\n", end)
        self.assertIn("FAILED: hung (Timeout)\n    --seed 23\n", end)
        self.assertIn("FAILED: absent (Not Run)\n", end)
        self.assertNotIn("SEED=99", end)
        self.assertTrue(end.endswith("\n1 passed, 3 failed\n"), end)

    def test_a_failed_build_is_named(self):
        end = self.end_of_run("add_custom_target(broken ALL COMMAND echo error: why COMMAND false)")
        self.assertIn("FAILED: building build/default\n", end)
        self.assertIn("| error: why\n", end)


if __name__ == "__main__":
    unittest.main()
