"""What a program finds under cinnabar crash run --dir: its boot id and its name."""
import os
import shutil
import unittest

from directory_run import CHECK_LINES, OK, PYTHON, VIOLATION, DirectoryRun

BOOT_ID = "/proc/sys/kernel/random/boot_id"
COMMIT = "echo ore >> db/log; sync db/log"

GO_WRITER = """
    package main
    import ("bufio"; "fmt"; "os"; "text/template")
    func save(file *os.File) {
        writer := bufio.NewWriter(file)
        fmt.Fprintln(writer, "ore")
        template.Must(template.New("").Parse("{{.Flush}}")).Execute(writer, writer)
    }
    func main() {
        file, _ := os.OpenFile("db/log", os.O_WRONLY, 0)
        save(file)
        fmt.Println("ore")
    }
"""


class Environment(DirectoryRun):
    def setUp(self):
        super().setUp()
        (self.db / "log").touch()

    def test_a_recovery_finds_a_new_boot_id_that_stays_the_same(self):
        self.write("check.py", f"""
            import os, uuid
            one, other = (open("{BOOT_ID}").read() for _ in range(2))
            assert one == other == os.popen("cat {BOOT_ID}").read()
            assert one == open(os.open("{BOOT_ID}", os.O_NOFOLLOW)).read()
            assert one == os.popen("cd /proc/sys/kernel; cat random/./boot_id").read()
            assert one == os.popen("cp {BOOT_ID} /dev/stdout").read()
            assert uuid.UUID(one.strip()) and one != open("boot").read()
        """)
        self.crash(OK, f"cat {BOOT_ID} > boot; {COMMIT}", f"{PYTHON} check.py", "--images", "1")
        with open(BOOT_ID, encoding="ascii") as kernel:
            self.assertEqual((self.top / "boot").read_text(), kernel.read())

    @unittest.skipUnless(os.geteuid() == 0, "it needs root")
    def test_so_does_one_of_another_user(self):
        self.write("check.sh", f"""
            id=$(setpriv --reuid 65534 cat {BOOT_ID}) && [ "$id" != $(cat boot) ] &&
                [ "$id" = $(setpriv --bounding-set=-all cat {BOOT_ID}) ]
        """)
        self.crash(OK, f"cat {BOOT_ID} > boot; {COMMIT}", "sh check.sh", "--images", "1")

    def test_only_a_restart_after_a_power_failure_finds_a_new_one(self):
        workload = f'[ -z "$CINNABAR_RESTARTED" ] || cat {BOOT_ID} >> boots; {COMMIT}'
        with open(BOOT_ID, encoding="ascii") as kernel:
            own = kernel.read().strip()
        for options, is_new in (("--fail", "kill"), False), (("--restart",), True):
            (self.top / "boots").write_text("")
            self.crash(OK, workload, "ls", "--images", "1", *options)
            boots = set((self.top / "boots").read_text().split())
            self.assertEqual(boots != {own}, is_new, boots)

    @unittest.skipUnless(shutil.which("go"), "Go is not installed")
    def test_the_source_line_is_the_programs_and_not_its_standard_librarys(self):
        self.write("w.go", GO_WRITER)
        self.shell("GOCACHE=$PWD/cache go build -o w w.go")
        self.assertRegex(self.crash(VIOLATION, ["./w"], CHECK_LINES, "--fixes", "0"),
                         r"source: call 1 in main.save at w.go:6, called in main.main at w.go:10\n")

    def test_nor_is_it_a_line_of_cpython(self):
        self.write("save.c", """
            #include <fcntl.h>
            #include <unistd.h>
            void save(void) { write(open("db/log", O_WRONLY), "ore\\n", 4); }
        """)
        self.write("w.c", 'void save(void);\nint main(void) { save(); puts("ore"); }')
        for library in "libpython3.13.so.1.0", "lib-dynload/mmap.so", "libown.so":
            self.shell(f"mkdir -p lib-dynload; cc -w -g -shared -fPIC save.c -o {library}; "
                       f"cc -w -g -include stdio.h w.c ./{library} -o w; : > db/log")
            said = self.crash(VIOLATION, ["./w"], CHECK_LINES, "--fixes", "0")
            self.assertRegex(said, r"source: call 1 .*in main at w.c:2\n")
            self.assertEqual("save.c" in said, library == "libown.so", said)

    def test_calls_from_different_lines_of_cpython_are_different_places(self):
        line = 'write(log, "ore\\n", 4), fsync(log);\n'
        places = []
        for body in line + line, f"for (int i = 0; i < 2; ++i) {line}":
            self.write("w.c", "#include <fcntl.h>\n#include <unistd.h>\n"
                              f'int main(void) {{ int log = open("db/log", O_WRONLY);\n{body} }}')
            self.shell("cc -w -g w.c -o python3; : > db/log")
            self.crash(OK, ["./python3"], "ls")
            places.append(self.report()["places"])
        self.assertGreater(*places)


if __name__ == "__main__":
    unittest.main()
