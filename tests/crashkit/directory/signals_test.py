"""Tracing leaves a program's signals and waits alone, or else gives no verdict."""
import unittest
from signal import SIGCHLD, SIGCONT, SIGSTOP, SIGTERM, SIGWINCH

from directory_run import IO, OK, USAGE, VIOLATION, DirectoryRun

COMMIT = "echo ore >> db/log; sync db/log"

# Python would repeat an interrupted call by itself.
WAIT = """
    #include <errno.h>
    #include <signal.h>
    #include <sys/epoll.h>
    #include <unistd.h>
    static void handle(int number) {}
    int main(int argc, char** argv) {
        sigset_t none;
        sigemptyset(&none);
        struct epoll_event event;
        if (argc > 2) signal(SIGCHLD, handle);
        if (fork() == 0) return usleep(300000);
        const int result = argv[1][0] == 'e'
            ? epoll_wait(epoll_create1(0), &event, 1, argc > 2 ? 60000 : 600)
            : sigtimedwait(&none, 0, &(struct timespec){0, 600000000});
        return (result < 0 && errno == EINTR) != (argc > 2);
    }
"""

# Ignored signals come more often than the wait would end. Without a timeout, SIGALRM ends it.
BUSY_WAIT = """
    #include <errno.h>
    #include <signal.h>
    #include <sys/epoll.h>
    #include <sys/socket.h>
    #include <unistd.h>
    static volatile int has_rung;
    static void ring(int number) { has_rung = 1; }
    int main(int argc, char** argv) {
        const struct timespec time = {0, 500000000};
        const int poller = epoll_create1(0);
        struct epoll_event event;
        sigset_t none;
        int ends[2], result;
        sigemptyset(&none);
        socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
        setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){0, 500000}, sizeof time);
        const pid_t other = fork();
        while (other == 0) kill(getppid(), SIGCHLD), usleep(20000);
        if (argv[1][0] == 'u') {
            signal(SIGALRM, ring), alarm(1);
            result = epoll_wait(poller, &event, 1, -1) + has_rung;
        }
        if (argv[1][0] == 'e') result = epoll_wait(poller, &event, 1, 500);
        if (argv[1][0] == 'p') result = epoll_pwait2(poller, &event, 1, &time, 0);
        if (argv[1][0] == 's') result = sigtimedwait(&none, 0, &time);
        if (argv[1][0] == 'r') result = 0, recv(ends[0], &event, 1, 0);
        result = result < 0 && errno == EINTR;
        kill(other, SIGKILL);
        return result;
    }
"""

# One thread waits. The other is mostly stopped in a traced call when one of its children ends.
# A rare failure of the wait is a limit that the manual states.
WAIT_BESIDE_CHILDREN = """
    #include <fcntl.h>
    #include <pthread.h>
    #include <sys/epoll.h>
    #include <sys/wait.h>
    #include <unistd.h>
    static int ends[2];
    static void* run_children(void* unused) {
        const int nothing = open("/dev/null", O_WRONLY);
        for (int i = 0; i < 200; ++i) {
            const pid_t child = fork();
            if (child == 0) _exit(0);
            while (waitpid(child, 0, WNOHANG) == 0) write(nothing, "x", 1);
        }
        write(ends[1], "x", 1);
        return unused;
    }
    int main(int argc, char** argv) {
        const int poller = epoll_create1(0);
        struct epoll_event event = {EPOLLIN};
        pthread_t thread;
        pipe(ends);
        epoll_ctl(poller, EPOLL_CTL_ADD, ends[0], &event);
        pthread_create(&thread, 0, run_children, 0);
        int failures = 0;
        while (epoll_wait(poller, &event, 1, argv[1][0] == 't' ? 600000 : -1) != 1) ++failures;
        return failures > 5;
    }
"""

# Its main thread looks at a flag after each EINTR. Its other threads wait too.
SERVER = """
    #include <pthread.h>
    #include <signal.h>
    #include <stdlib.h>
    #include <sys/epoll.h>
    #include <sys/wait.h>
    #include <unistd.h>
    static volatile int is_stopping, first, second;
    static void stop(int number) { is_stopping = 1; }
    static void* idle(void* unused) {
        for (struct epoll_event event;;)
            if (epoll_wait(epoll_create1(0), &event, 1, -1) && first == SIGCONT) _exit(2);
    }
    static void serve(int ready) {
        const int poller = epoll_create1(0);
        struct epoll_event event;
        pthread_t thread;
        signal(second, stop);
        for (int i = 0; i < 3; ++i) pthread_create(&thread, 0, idle, 0);
        write(ready, "x", 1);
        while (!is_stopping) epoll_wait(poller, &event, 1, -1);
        _exit(0);
    }
    int main(int argc, char** argv) {
        first = atoi(argv[1]);
        second = atoi(argv[2]);
        for (int round = 0; round < 8; ++round) {
            int ready[2], status;
            pipe(ready);
            const pid_t server = fork();
            if (server == 0) serve(ready[1]);
            read(ready[0], &status, 1);
            usleep(100000);
            kill(server, first);
            if (first == SIGSTOP) waitpid(server, &status, WUNTRACED);
            if (first == SIGCONT) usleep(200000);
            kill(server, second);
            if (first == SIGSTOP && second != SIGCONT) kill(server, SIGCONT);
            if (waitpid(server, &status, 0) != server || status != 0) return 1;
        }
    }
"""

# A child interrupts a read with a timeout. Another read must later survive two nested signals.
TWO_READS = """
    #include <signal.h>
    #include <sys/socket.h>
    #include <unistd.h>
    static int ends[2], sockets[2];
    static volatile int signals;
    static void handle(int number) { ++signals == 1 ? raise(SIGALRM) : write(ends[1], "x", 1); }
    int main(void) {
        const struct timeval time = {0, 300000};
        char byte;
        pipe(ends);
        socketpair(AF_UNIX, SOCK_STREAM, 0, sockets);
        setsockopt(sockets[0], SOL_SOCKET, SO_RCVTIMEO, &time, sizeof time);
        if (fork() == 0) return usleep(100000);
        read(sockets[0], &byte, 1);
        signal(SIGALRM, handle);
        ualarm(200000, 0);
        return read(ends[0], &byte, 1) != 1;
    }
"""

# Each receive with a timeout gets one ignored signal, and then its byte.
RECEIVES = """
    #include <signal.h>
    #include <sys/socket.h>
    #include <unistd.h>
    int main(void) {
        const struct timeval time = {60, 0};
        int sockets[2];
        char byte;
        socketpair(AF_UNIX, SOCK_STREAM, 0, sockets);
        setsockopt(sockets[0], SOL_SOCKET, SO_RCVTIMEO, &time, sizeof time);
        if (fork() == 0) {
            close(sockets[0]);
            while (read(sockets[1], &byte, 1) == 1) {
                usleep(100000);
                kill(getppid(), SIGCHLD);
                usleep(100000);
                write(sockets[1], "x", 1);
            }
            return 0;
        }
        for (int i = 0; i < 3; ++i) write(sockets[0], "x", 1);
        for (int i = 0; i < 3; ++i)
            if (recv(sockets[0], &byte, 1, 0) != 1) return 1;
        return 0;
    }
"""

# A signal for one thread must not end the wait of the main thread, even if the tracer has just
# restarted another wait for SIGCHLD.
WORKER_SIGNAL = """
    #include <pthread.h>
    #include <signal.h>
    #include <sys/epoll.h>
    #include <sys/wait.h>
    #include <unistd.h>
    static void handle(int number) {}
    static void* work(void* unused) {
        usleep(100000);
        pthread_sigqueue(pthread_self(), SIGUSR1, (union sigval){0});
        pthread_kill(pthread_self(), SIGUSR1);
        return unused;
    }
    int main(void) {
        struct epoll_event event;
        pthread_t thread;
        signal(SIGUSR1, handle);
        sigset_t none;
        sigemptyset(&none);
        if (fork() == 0) return usleep(20000);
        sigtimedwait(&none, 0, &(struct timespec){0, 60000000});
        wait(0);  // A late SIGCHLD may end a wait of a process with several threads.
        pthread_create(&thread, 0, work, 0);
        return epoll_wait(epoll_create1(0), &event, 1, 500);
    }
"""

# While the main thread is stopped, the other one takes the signals of its timer.
TICKING = """
    #include <pthread.h>
    #include <signal.h>
    #include <sys/epoll.h>
    #include <unistd.h>
    static void tick(int number) {}
    static void* idle(void* unused) { for (;;) pause(); }
    int main(void) {
        const int poller = epoll_create1(0);
        struct epoll_event event;
        pthread_t thread;
        signal(SIGALRM, tick);
        pthread_create(&thread, 0, idle, 0);
        ualarm(2000, 2000);
        for (int i = 0; i < 300; ++i) epoll_wait(poller, &event, 1, 1);
    }
"""

# A signal for the process is pending each time that the main thread continues. If it always waited
# for the computing thread to take that signal, the loop would last for minutes.
BESIDE_COMPUTING = """
    #include <pthread.h>
    #include <sys/wait.h>
    #include <unistd.h>
    static void* compute(void* unused) { for (;;); }
    int main(void) {
        pthread_t thread;
        pthread_create(&thread, 0, compute, 0);
        for (int i = 0; i < 1000; ++i) {
            if (fork() == 0) _exit(0);
            wait(0);
        }
    }
"""

# After a pause, any thread may take the signal. The program ends well once the main thread has
# continued soon after another thread's handler, and not only after the tracer's 30 ms.
AFTER_HANDLER = """
    #include <pthread.h>
    #include <signal.h>
    #include <sys/epoll.h>
    #include <time.h>
    #include <unistd.h>
    static volatile long handled_at;
    static long now(void) {
        struct timespec time;
        clock_gettime(CLOCK_MONOTONIC, &time);
        return time.tv_sec * 1000 + time.tv_nsec / 1000000;
    }
    static void handle(int number) { if (gettid() != getpid()) usleep(2000), handled_at = now(); }
    static void* idle(void* unused) { for (;;) pause(); }
    int main(void) {
        const int poller = epoll_create1(0);
        const pid_t server = getpid();
        pthread_t thread;
        signal(SIGUSR1, handle);
        const pid_t other = fork();
        while (other == 0)
            usleep(60000), kill(server, SIGSTOP), usleep(5000), kill(server, SIGUSR1),
                kill(server, SIGCONT);
        for (int i = 0; i < 3; ++i) pthread_create(&thread, 0, idle, 0);
        do {
            handled_at = 0;
            epoll_wait(poller, &(struct epoll_event){0}, 1, -1);
        } while (now() - handled_at > 10);
        kill(other, SIGKILL);
    }
"""

# A pause ends the wait without a tracer too.
PAUSED = """
    #include <signal.h>
    #include <sys/epoll.h>
    #include <unistd.h>
    int main(void) {
        const pid_t other = fork();
        while (other == 0) {
            usleep(100000), kill(getppid(), SIGSTOP);
            usleep(100000), kill(getppid(), SIGCONT);
        }
        epoll_wait(epoll_create1(0), &(struct epoll_event){0}, 1, -1);
        kill(other, SIGKILL);
    }
"""


class Signals(DirectoryRun):
    def setUp(self):
        super().setUp()
        (self.db / "log").touch()

    def test_only_a_handled_signal_interrupts_a_wait(self):
        self.write("wait.c", WAIT)
        self.shell("cc wait.c -o wait")
        for words in "epoll", "sigtimedwait", "epoll handled":
            with self.subTest(words):
                self.crash(OK, f"./wait {words}; {COMMIT}", "ls", "--images", "1")

    def test_a_wait_ends_although_ignored_signals_keep_coming(self):
        self.write("wait.c", BUSY_WAIT)
        self.shell("cc -w wait.c -o wait")
        for words in "epoll", "pwait2", "sigtimedwait", "recv", "unlimited":
            with self.subTest(words):
                self.crash(OK, f"./wait {words}; {COMMIT}", "ls", "--images", "1",
                           "--workload-seconds", "40")

    def test_the_children_of_one_thread_hardly_interrupt_the_wait_of_another(self):
        self.write("wait.c", WAIT_BESIDE_CHILDREN)
        self.shell("cc -w -pthread wait.c -o wait")
        for words in "timeout", "unlimited":
            with self.subTest(words):
                said = self.crash(OK, f"./wait {words}; {COMMIT}", "ls", "--images", "1")
                self.assertNotIn("EINTR", said)

    def test_a_workload_that_fails_after_an_ignored_signal_is_told_of_interrupted_waits(self):
        self.write("wait.c", WAIT_BESIDE_CHILDREN)
        self.shell("cc -w -pthread wait.c -o wait")
        for words, is_told in ("./wait unlimited", True), ("true", False):
            for change in COMMIT, "true":
                with self.subTest(words=words, change=change):
                    said = self.crash(IO, f"{words}; {change}; exit 3", "ls", "--images", "1")
                    self.assertEqual("EINTR" in said, is_told, said)

    def test_a_recovery_that_fails_after_an_ignored_signal_is_told_of_interrupted_waits(self):
        self.build_short_wait()
        self.write("check.sh", './wait unlimited; ! grep -q ore || grep -q ore "$1/log"')
        for code, workload in (VIOLATION, "echo ore >> db/log"), (OK, COMMIT):
            said = self.crash(code, f"{workload}; echo ore", "sh check.sh", "--fixes", "0")
            self.assertEqual("EINTR" in said, code == VIOLATION, said)

    def build_short_wait(self):
        self.write("wait.c", WAIT_BESIDE_CHILDREN.replace("200", "2"))
        self.shell("cc -w -pthread wait.c -o wait")

    def write_failing(self, times, before="./wait unlimited"):
        """The script fail.sh fails in its first runs."""
        self.write("runs", "")
        self.write("fail.sh", f"{before}; echo >> runs; echo late; [ $(wc -l < runs) -gt {times} ]")

    def test_one_that_fails_only_at_times_keeps_its_violation_and_its_image(self):
        self.build_short_wait()
        self.write_failing(1)
        self.assertRegex(self.crash(VIOLATION, COMMIT, "sh fail.sh"), "(?s)second recovery.*EINTR")
        self.assertTrue((self.images / "violation-1.dir").is_dir())

    def test_one_that_always_fails_gets_no_verdict_and_is_told_too(self):
        self.build_short_wait()
        for before, is_told in ("./wait unlimited", True), ("true", False):
            self.write_failing(1000, before)
            said = self.crash(USAGE, COMMIT, "sh fail.sh")
            self.assertIn("fails without a crash", said)
            self.assertEqual("EINTR" in said.split("It says")[0], is_told, said)

    def test_a_restart_that_fails_after_an_ignored_signal_is_told_of_interrupted_waits(self):
        self.build_short_wait()
        workload = f"""[ -z "$CINNABAR_RESTARTED" ] || [ -e db/done ] || sh fail.sh >&2
            {COMMIT}; touch db/done"""
        for options in ("--restart",), ("--fail", "kill"):
            for before, is_told in ("./wait unlimited", True), ("true", False):
                with self.subTest(options=options, before=before):
                    self.shell("rm -f db/done")
                    self.write_failing(1000, before)
                    said = self.crash(VIOLATION, workload, "ls", "--images", "4", *options)
                    self.assertEqual("EINTR" in said, is_told, said)

    def test_so_is_one_that_fails_without_a_crash(self):
        self.build_short_wait()
        for before, is_told in ("./wait unlimited", True), ("true", False):
            self.write_failing(1000, before)
            said = self.crash(USAGE, f'[ -z "$CINNABAR_RESTARTED" ] || sh fail.sh; {COMMIT}', "ls",
                              "--images", "4", "--restart")
            self.assertEqual("EINTR" in said, is_told, said)

    def test_the_main_thread_wakes_for_a_handled_signal_that_comes_with_another_one(self):
        self.write("server.c", SERVER)
        self.shell("cc -w -D_GNU_SOURCE -pthread server.c -o server")
        for first, second in ((SIGWINCH, SIGTERM), (SIGCHLD, SIGTERM), (SIGSTOP, SIGTERM),
                              (SIGCONT, SIGTERM), (SIGSTOP, SIGCONT)):
            with self.subTest(first=first, second=second):
                self.crash(OK, f"./server {first:d} {second:d}; {COMMIT}", "ls", "--images", "1",
                           "--workload-seconds", "40")

    def test_a_signal_for_a_worker_leaves_the_main_thread_alone(self):
        self.write("worker.c", WORKER_SIGNAL)
        self.shell("cc -w -D_GNU_SOURCE -pthread worker.c -o worker")
        self.crash(OK, f"./worker; {COMMIT}", "ls", "--images", "1")

    def test_a_periodic_signal_does_not_keep_the_main_thread_stopped(self):
        self.write("tick.c", TICKING)
        self.shell("cc -w -pthread tick.c -o tick")
        self.crash(OK, f"./tick; {COMMIT}", "ls", "--images", "1", "--workload-seconds", "40")

    def test_a_computing_thread_does_not_keep_the_main_thread_stopped(self):
        self.write("children.c", BESIDE_COMPUTING)
        self.shell("cc -w -pthread children.c -o children")
        self.crash(OK, f"./children; {COMMIT}", "ls", "--images", "1", "--workload-seconds", "60")

    def test_the_main_thread_continues_when_the_handler_of_its_signal_has_returned(self):
        self.write("handler.c", AFTER_HANDLER)
        self.shell("cc -w -D_GNU_SOURCE -pthread handler.c -o handler")
        self.crash(OK, f"./handler; {COMMIT}", "ls", "--images", "1", "--workload-seconds", "40")

    def test_a_pause_ends_a_wait(self):
        self.write("paused.c", PAUSED)
        self.shell("cc -w paused.c -o paused")
        self.crash(OK, f"./paused; {COMMIT}", "ls", "--images", "1", "--workload-seconds", "40")

    def test_each_of_several_receives_survives_an_ignored_signal(self):
        self.write("receives.c", RECEIVES)
        self.shell("cc -w receives.c -o receives")
        self.crash(OK, f"./receives; {COMMIT}", "ls", "--images", "1")

    def test_a_restarted_wait_does_not_harm_a_later_call(self):
        self.write("reads.c", TWO_READS)
        self.shell("cc -w reads.c -o reads")
        self.crash(OK, f"./reads; {COMMIT}", "ls", "--images", "1")


if __name__ == "__main__":
    unittest.main()
