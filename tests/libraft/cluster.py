"""Processes of bench/raft/libraft/member.cpp on loopback, and a ledger of what they acknowledge."""
import os
import pathlib
import select
import shutil
import socket
import subprocess
import time
from collections import namedtuple

PATIENCE_S = 120
NOSPACE = 22
State = namedtuple("State", "is_leader term vote last_index last_stored applied status cpu_ns")


def wait_until(condition, what):
    deadline = time.monotonic() + PATIENCE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.005)
    return result


class Ledger:
    """It knows each submitted command, and the position at which it was acknowledged."""

    def __init__(self):
        self.positions = {}
        self.end = 0
        self.end_at_submission = {}

    def new_command(self):
        command = len(self.end_at_submission) + 1
        self.end_at_submission[command] = self.end
        return command

    def acknowledge(self, command, position):
        assert position >= self.end_at_submission[command], f"command {command} was reordered"
        self.positions[command] = position
        self.end = max(self.end, position + 1)

    def check(self, applied):
        assert len(set(applied)) == len(applied), "a command was applied twice"
        assert set(applied) <= self.end_at_submission.keys(), "a command was never submitted"
        for command, position in self.positions.items():
            assert applied[position:position + 1] == [command], (
                f"command {command} was acknowledged at position {position}, and is lost")


class Member:
    def __init__(self, number, root, ledger, options):
        self.number, self.ledger, self.options = number, ledger, dict(options)
        self.folder = pathlib.Path(root, f"member{number}")
        self.folder.mkdir()
        self.errors = pathlib.Path(root, f"errors{number}")
        # The bound socket keeps the port from other programs. The member can still listen on it.
        self.port = socket.socket()
        self.port.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.port.bind(("127.0.0.1", 0))
        self.address = "%s:%d" % self.port.getsockname()
        self.process = self.last_state = None
        self.unread, self.answers, self.in_flight = b"", {}, 0

    def command_line(self, **changes):
        options = {"id": self.number, "folder": self.folder, "address": self.address,
                   "store": "cinnabar", **self.options, **changes}
        return [os.environ["MEMBER"], *(f"{name}={value}" for name, value in options.items())]

    def start(self, **changes):
        before, self.last_state = self.last_state, None
        self.unread, self.answers, self.in_flight = b"", {}, 0
        with self.errors.open("ab") as errors:
            self.process = subprocess.Popen(self.command_line(**changes), bufsize=0, stderr=errors,
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        now = self.state()
        if before:
            assert now.term >= before.term, f"member {self.number} has forgotten its term"
            assert now.term > before.term or before.vote in (0, now.vote), (
                f"member {self.number} has forgotten its vote")

    def kill(self):
        """Acknowledgements that the member has written before its death still count."""
        if self.process:
            self.process.kill()
            self.note(self.process.communicate()[0])
            self.process = None

    def stop(self):
        self.note(self.process.communicate(timeout=PATIENCE_S)[0])
        assert self.process.returncode == 0, self.obituary()
        self.process = None

    def erase(self):
        self.kill()
        self.port.close()
        shutil.rmtree(self.folder)

    def obituary(self):
        return (f"member {self.number} has ended with {self.process.wait()}: "
                f"{self.errors.read_text()[-600:]}")

    def note(self, output):
        *lines, self.unread = (self.unread + output).split(b"\n")
        for line in lines:
            verb, *words = line.split()
            numbers = [int(word) for word in words]
            if verb == b"applied":
                self.in_flight -= 1
                if numbers[1] == 0:
                    self.ledger.acknowledge(numbers[0], numbers[2])
            else:
                self.answers[verb.decode()] = numbers

    def receive(self, timeout_s):
        if select.select([self.process.stdout], [], [], timeout_s)[0]:
            output = self.process.stdout.read(1 << 16)
            assert output, self.obituary()
            self.note(output)

    def send(self, line):
        try:
            self.process.stdin.write(f"{line}\n".encode())
        except BrokenPipeError:
            raise AssertionError(self.obituary()) from None

    def ask(self, line, answer):
        self.send(line)
        deadline = time.monotonic() + PATIENCE_S
        while answer not in self.answers:
            assert time.monotonic() < deadline, f"member {self.number} does not answer '{line}'"
            self.receive(0.1)
        return self.answers.pop(answer)

    def state(self):
        self.last_state = State(*self.ask("state", "state"))
        return self.last_state

    def submit(self, in_flight_max):
        """Fills the window of commands in flight, and reads the results that have arrived."""
        while self.in_flight < in_flight_max:
            self.in_flight += 1
            self.send(f"apply {self.ledger.new_command()}")
        self.receive(0.002)


class Cluster:
    def __init__(self, root, size, **options):
        self.root, self.options, self.ledger = root, options, Ledger()
        self.members = [Member(i + 1, root, self.ledger, options) for i in range(size)]
        self.next_number = size + 1
        for member in self.members:
            member.options["servers"] = ",".join(f"{m.number}={m.address}" for m in self.members)

    def close(self):
        for member in self.members:
            member.erase()

    def running(self):
        return [member for member in self.members if member.process]

    def leader(self):
        def find():
            leaders = [member for member in self.running() if member.state().is_leader]
            return max(leaders, key=lambda member: member.last_state.term, default=None)
        return wait_until(find, "a leader")

    def commit(self, count, in_flight_max=8):
        """Returns the leader when so many more commands are acknowledged. Others are in flight."""
        goal, deadline = len(self.ledger.positions) + count, time.monotonic() + PATIENCE_S
        while True:
            leader = self.leader()
            for _ in range(20):
                leader.submit(in_flight_max)
                if len(self.ledger.positions) >= goal:
                    return leader
            assert time.monotonic() < deadline, f"commands do not commit: {self.states()}"

    def states(self):
        return {member.number: member.state() for member in self.running()}

    def settle(self):
        """Waits until every running member has stored and applied the whole log."""
        def is_settled():
            leader = self.leader()
            goal = leader.state()
            return leader.in_flight == 0 and all(
                state.last_stored == state.last_index == goal.last_index
                and state.applied == goal.applied
                for state in self.states().values())
        wait_until(lambda: self.leader().ask("barrier", "done") == [0], "a barrier")
        try:
            wait_until(is_settled, "the members to catch up")
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.states()}") from None

    def change(self, request, also_done):
        """A change that reports an error may still have committed, which a repetition shows."""
        wait_until(lambda: self.leader().ask(request, "done")[0] in (0, also_done), request)
        self.settle()

    def replace(self, old, **options):
        """Replaces a member that has lost its state with one that has a new id."""
        bad_id, duplicate_id, bad_role = 2, 3, 5
        old.erase()
        self.members.remove(old)
        self.settle()
        self.change(f"remove {old.number}", bad_id)
        new = Member(self.next_number, self.root, self.ledger, {**self.options, **options})
        self.next_number += 1
        self.change(f"add {new.number} {new.address}", duplicate_id)
        self.members.append(new)
        new.start()
        self.change(f"promote {new.number}", bad_role)

    def check(self):
        self.settle()
        lists = [member.ask("list", "list") for member in self.members]
        for applied in lists:
            self.ledger.check(applied)
            assert applied == lists[0], "two members have applied different commands"
