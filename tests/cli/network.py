"""Hosts as network namespaces on one bridge, whose links can be cut silently in one direction."""
import os
import subprocess
import sys
import time

SUBNET = "10.29.0."
SKIPPED = 77


def enter_private_network():
    """Runs this script again with a network and processes of its own, which end with it."""
    if os.environ.get("CINNABAR_PRIVATE_NETWORK"):
        return
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    unshare = ["unshare", *([] if os.getuid() == 0 else ["--map-root-user"]), "--net", "--pid",
               "--fork", "--kill-child", "--mount-proc"]
    probe = subprocess.run(
        ["env", *unshare, "ip", "-batch", "-"], capture_output=True, text=True,
        input="link add bridge0 type bridge\nlink add veth0 type veth peer name veth1\n")
    if probe.returncode != 0:
        print(f"skipped: cannot make network namespaces here: {probe.stderr.strip()}")
        sys.exit(SKIPPED)
    os.environ["CINNABAR_PRIVATE_NETWORK"] = "1"
    os.execvp(unshare[0], [*unshare, sys.executable, "-B", *sys.argv])


class Network:
    """A host is a number from 1 to 254, which is the last part of its address."""

    def __init__(self, hosts):
        self.holders = {}
        self.cuts = set()
        self.ip([], "link add bridge0 up type bridge")
        own = os.readlink("/proc/self/ns/net")
        for host in hosts:
            holder = self.holders[host] = subprocess.Popen(["unshare", "--net", "sleep", "inf"])
            while os.readlink(f"/proc/{holder.pid}/ns/net") == own:
                time.sleep(0.001)
            self.ip([], f"link add v{host} type veth peer name eth0 netns {holder.pid}",
                    f"link set v{host} master bridge0 up")
            self.ip(self.on(host), f"address add {SUBNET}{host}/24 dev eth0", "link set eth0 up",
                    "link set lo up")

    def close(self):
        for holder in self.holders.values():
            holder.kill()
            holder.wait()

    @staticmethod
    def ip(where, *commands):
        subprocess.run([*where, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True,
                       check=True)

    def on(self, host):
        """Returns the words that run a command on this host."""
        return ["nsenter", f"--net=/proc/{self.holders[host].pid}/ns/net"]

    def cut(self, source, target):
        """The source sends to a hardware address that no host has, and so gets no error."""
        self.cuts.add((source, target))
        self.ip(self.on(source), f"neighbour replace {SUBNET}{target} lladdr 02:00:00:00:00:00 "
                "dev eth0 nud permanent")

    def isolate(self, host):
        for other in self.holders.keys() - {host}:
            self.cut(host, other)
            self.cut(other, host)

    def heal(self):
        while self.cuts:
            source, target = self.cuts.pop()
            self.ip(self.on(source), f"neighbour delete {SUBNET}{target} dev eth0")
