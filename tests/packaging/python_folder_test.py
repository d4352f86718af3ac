"""`cmake --install` puts the Python package where Python looks. Usage: this file, and a build."""
import os
import pathlib
import site
import subprocess
import sys
import tempfile
import unittest
import venv

BUILD = sys.argv.pop(1)
OF_THE_MANUAL = "lib/python3/dist-packages"


class Folder(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="a b.")))

    def install(self, prefix, **environment):
        subprocess.run(["cmake", "--install", BUILD, "--component", "python", "--prefix", prefix],
                       cwd=self.root, env=os.environ | environment, check=True,
                       stdout=subprocess.DEVNULL)

    def imported(self, python=sys.executable, **environment):
        """Returns the real folder that holds the package which this Python imports."""
        said = subprocess.check_output(
            [python, "-B", "-c", "import cinnabar_log; print(cinnabar_log.__path__[0], end='')"],
            cwd="/", env={name: str(value) for name, value in environment.items()}, text=True)
        return pathlib.Path(said).resolve().parent

    def test_the_prefixes_of_the_system(self):
        for prefix in "/usr/local", "/usr":
            if not any(folder.startswith(prefix + "/lib") for folder in site.getsitepackages()):
                continue  # This Python is not the system's.
            self.install(prefix, DESTDIR=str(self.root))
            folder = self.imported(PYTHONPATH=f"{self.root}{prefix}/{OF_THE_MANUAL}")
            self.assertIn(f"/{folder.relative_to(self.root)}", site.getsitepackages())

    def test_a_home(self):
        self.install(self.root / ".local")
        self.assertEqual(self.imported(HOME=self.root),
                         self.imported(PYTHONPATH=self.root / ".local" / OF_THE_MANUAL))

    def test_another_user_base(self):
        self.install("base", PYTHONUSERBASE=str(self.root / "base"))
        self.assertTrue(self.imported(PYTHONUSERBASE=self.root / "base").is_relative_to(self.root))

    def test_a_virtual_environment(self):
        venv.create(self.root)
        self.install(self.root)
        self.assertTrue(self.imported(self.root / "bin/python").is_relative_to(self.root))

    def test_an_earlier_release_is_replaced_and_the_prefix_can_move(self):
        old = self.root / "first" / OF_THE_MANUAL / "cinnabar_log"
        old.mkdir(parents=True)
        (old / "__init__.py").write_text("raise ImportError")
        (old.parent / "other.py").touch()
        for _ in range(2):
            self.install("first")
        manifest = pathlib.Path(BUILD, "install_manifest_python.txt").read_text().splitlines()
        self.assertTrue(any(line.endswith(f"{OF_THE_MANUAL}/cinnabar_log") for line in manifest))
        moved = (self.root / "first").rename(self.root / "moved")
        self.assertTrue(self.imported(PYTHONPATH=moved / OF_THE_MANUAL).is_relative_to(moved))
        self.assertTrue((moved / OF_THE_MANUAL / "other.py").exists())


if __name__ == "__main__":
    unittest.main()
