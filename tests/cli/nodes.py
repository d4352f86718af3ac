"""Nodes as processes, for tests: cinnabar serve, and the examples. Each has a socket of its name in
the test's folder."""
import contextlib
import http.client
import json
import os
import pathlib
import subprocess
import time

from program import PROGRAM, OK, ProgramTest

EXAMPLES = os.environ["CINNABAR_EXAMPLES"]
CONFIG = 'id = 9\npool = "9.pool"\nlisten = "unix:9"\nplain_text = true\n'
DIRECT_CONFIG = CONFIG.replace("unix:", "ipc://")
METRICS = 'metrics = "127.0.0.1:0"\n'


class NodesTest(ProgramTest):
    program, examples = PROGRAM, EXAMPLES

    def setUp(self):
        super().setUp()
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.folder)
        self.ok("create", "9.pool", "--size", "16M", "--segment-size", "64K")

    def soon(self, condition):
        until = time.monotonic() + 20
        while not condition():
            self.assertLess(time.monotonic(), until, "it has not come to that")
            time.sleep(0.01)

    def start(self, name, *words, crash_at="", **variables):
        environment = {**os.environ, "CINNABAR_CRASH_AT": crash_at, **variables}
        with open(f"{name}.said", "w") as said:
            process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=said, stderr=said,
                                       bufsize=0, env=environment)
        self.addCleanup(self.kill, process)
        return process

    def kill(self, process):
        process.kill()
        process.communicate()

    def said(self, name):
        return pathlib.Path(f"{name}.said").read_text()

    def hears(self, name, text):
        try:
            self.soon(lambda: text in self.said(name))
        except AssertionError:
            self.assertIn(text, self.said(name))

    def start_serving(self, config, **options):
        pathlib.Path("9.toml").write_text(config)
        return self.start(9, self.program, "serve", "--config", "9.toml", "--json", **options)

    def serve(self, config=CONFIG, **options):
        process = self.start_serving(config, **options)
        self.await_address()
        return process

    def await_address(self):
        self.hears(9, "}\n")
        self.served = json.loads(next(line for line in self.said(9).splitlines() if line[0] == "{"))

    def request(self, port, path, host="127.0.0.1"):
        """Returns the status and the body."""
        with contextlib.closing(http.client.HTTPConnection(host, port, timeout=20)) as link:
            link.request("GET", path)
            response = link.getresponse()
            return response.status, response.read().decode()

    def metrics(self):
        lines = self.request(self.served["metrics_port"], "/metrics")[1].splitlines()
        return {line.split()[0].removeprefix("cinnabar_"): float(line.split()[1])
                for line in lines if line.startswith("cinnabar_")}

    def server(self, name, *words, **options):
        process = self.start(name, *words, **options)
        self.soon(lambda: self.run_program("txn", "list", *self.at(name)).returncode == OK)
        return process

    def windows(self):
        return self.server("w", f"{self.examples}/example_window_server", "unix:w")

    def file_server(self, node, *mirrors, **options):
        return self.server(node, f"{self.examples}/example_file_server", str(node), f"files{node}",
                           f"unix:{node}", *(f"unix:{one}" for one in mirrors), **options)

    def editor(self, coordinator, *servers):
        return self.start("editor", f"{self.examples}/example_editor", "ore",
                          *(f"unix:{one}" for one in (coordinator, "w", *servers)))

    def edit(self, *nodes, text=b"red"):
        """The editor, about to commit, and its Tid."""
        editor = self.editor(*nodes)
        editor.stdin.write(text + b"\n")
        self.hears("editor", "is written")
        return editor, self.said("editor").split()[0]

    def files(self, node):
        """The committed and the staged files."""
        return {path.name: path.read_text() for path in pathlib.Path(f"files{node}").rglob("*")
                if path.is_file()}

    def at(self, name):
        return "--node", f"unix:{name}", "--plain-text"

    def listed(self, *words):
        return self.ok_json("txn", "list", *words)["transactions"]

    def settle(self, *names):
        for name in names:
            self.soon(lambda: not self.listed(*self.at(name)))

    def refused(self, code, text, *words):
        self.assertIn(text, self.expect(code, *words).stderr.decode())
