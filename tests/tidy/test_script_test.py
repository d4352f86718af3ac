"""Runs tools/test in a small project of its own: what it selects, and what it reports."""
import pathlib
import re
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


class SmallProject(unittest.TestCase):
    def make_project(self, project):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "tools").mkdir()
        for name in "test", "failed_tests":
            shutil.copy(TOOLS / name, self.root / "tools")
        for name in "setup", "lint":
            (self.root / "tools" / name).symlink_to(shutil.which("true"))
        (self.root / "CMakeLists.txt").write_text(
            "cmake_minimum_required(VERSION 3.25)\nproject(cinnabar NONE)\n" + project)

    def run_script(self, code, *words):
        done = subprocess.run(["env", "-u", "CINNABAR_TEST_FULL", self.root / "tools/test", *words],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, code, done)
        return done.stdout + done.stderr


class Selection(SmallProject):
    """Each module has a target that leaves a file. Each test notes that it has run, and how."""

    MODULES = {"toolchain": ["toolchain.a"],
               "node": ["node.a"], "node_new": ["new.a"], "commit": ["commit.a"],
               "bindings": ["bindings.a"],
               "crashkit/sim": ["sim.a"], "crashkit/directory": ["directory.a"], "fuzz": ["fuzz.a"],
               "dax": ["dax.a", "dax.ext4.a", "dax.xfs.a"], "release": ["release.a"],
               "packaging": ["packaging.a", "packaging.install_page"], "cli": ["cli.a"]}

    def setUp(self):
        self.make_project("enable_testing()\nadd_subdirectory(tests)\n")
        for module, tests in self.MODULES.items():
            folder, target = self.root / "tests" / module, module.split("/")[-1]
            folder.mkdir(parents=True)
            (folder / "CMakeLists.txt").write_text(
                f"add_custom_target({target} ALL COMMAND touch {self.root}/{target}.built)\n"
                + "cinnabar_tests_start(node absent ALL_OF tests/crashkit)\n" * (module == "cli")
                + "".join(f'add_test(NAME {test} COMMAND sh -c "echo {test}:${{CINNABAR_SANITIZE}}'
                          f'$CINNABAR_TEST_FULL >> {self.root}/ran")\n' for test in tests)
                + "set_property(TEST release.a PROPERTY LABELS full)\n" * (module == "release"))
        (self.root / "tests/CMakeLists.txt").write_text(
            f'include("{TOOLS.parent}/tests/modules.cmake")\n'
            + "".join(f"add_subdirectory({module})\n" for module in self.MODULES)
            + "cinnabar_list_modules()\n")

    def ran(self):
        return sorted((self.root / "ran").read_text().split())

    def built(self):
        return sorted(path.stem for path in self.root.glob("*.built"))

    def test_only_the_named_modules_are_built_and_run(self):
        self.run_script(0, "engine/node/", "crashkit")
        self.assertEqual(self.built(), ["directory", "node", "sim"])
        self.assertEqual(self.ran(), ["directory.a:", "node.a:", "sim.a:"])

    def test_a_module_builds_the_programs_that_it_starts(self):
        self.run_script(0, "cli")
        self.assertEqual(self.built(), ["cli", "directory", "node", "sim"])
        self.assertEqual(self.ran(), ["cli.a:"])

    def test_a_run_without_tests_fails_with_advice(self):
        self.assertIn("The modules are: bindings cli commit", self.run_script(1, "node", "nod"))
        self.assertEqual(self.built(), [])
        self.assertIn("only with --full", self.run_script(1, "release"))

    def test_a_test_that_no_module_would_run_is_an_error(self):
        (self.root / "tests/commit/CMakeLists.txt").write_text(
            "add_test(NAME stray COMMAND true WORKING_DIRECTORY /)\n")
        self.assertIn("stray\nno module has these tests", self.run_script(1, "node"))

    def test_a_part_or_a_module_runs_its_whole_searches_alone(self):
        self.run_script(0, "--full", "guest-xfs", "node")
        self.assertEqual(self.ran(), ["dax.xfs.a:1", "node.a:1"])

    def test_the_parts_run_every_test_once(self):
        said = self.run_script(0, "--full")
        plain = [test for tests in self.MODULES.values() for test in tests if test != "fuzz.a"]
        self.assertEqual(self.ran(), sorted(
            [f"{test}:1" for test in plain]
            + [f"{test}:address,undefined" for test in plain
               if not test.startswith(("dax", "packaging", "release", "toolchain"))]
            + ["node.a:thread", "fuzz.a:fuzzer-no-link,address,undefined"]))
        self.assertRegex(said, r"== the slowest tests\n( +[\d.]+ s  \S+\n){10}\d+ passed")
        manual = (TOOLS.parent / "engine/doc/internals/TESTING.md").read_text()
        for part in re.findall(r"^== part (\S+):", said, re.MULTILINE):
            self.assertRegex(manual, rf"\n\| [^|]*`{part}`")


class FailureReport(SmallProject):
    def end_of_run(self, project):
        self.make_project(project)
        return self.run_script(1).partition("== what failed\n")[2]

    def test_the_slowest_test_comes_first_even_if_it_has_failed(self):
        self.make_project(TESTS)
        slowest = re.findall(r"^ +([\d.]+) s  (\S+)$", self.run_script(1), re.MULTILINE)
        self.assertEqual({name for _, name in slowest}, {"wrong", "hung", "absent", "right"})
        self.assertEqual(slowest, sorted(slowest, key=lambda test: -float(test[0])))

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
