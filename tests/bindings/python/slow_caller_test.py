"""The replies for a caller that does not read."""
import asyncio
import os
import signal
import subprocess
import sys

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"
CALLS, REPLY_BYTES = 40, 10 << 20
CALLER = f"""
import cinnabar_log as cnb
with cnb.RpcNode(None, peers="{SERVER}", plain_text=True) as node:
    node.wait_for("{SERVER}", 60)
    with node.begin() as transaction:
        calls = [node.start_call(transaction, "{SERVER}", "get", bytes([n]))
                 for n in range({CALLS})]
        for n, call in enumerate(calls):
            assert call.wait() == bytes([n]) * {REPLY_BYTES}
            call.close()
"""


def bytes_in_files_of(folder):
    names = [f"/proc/self/fd/{number}" for number in os.listdir("/proc/self/fd")]
    return sum(os.stat(name).st_size for name in names
               if os.path.realpath(name).startswith(f"{folder}/"))


@pytest.mark.parametrize("is_killed", [False, True])
def test_they_wait_in_a_file_until_read_or_the_caller_is_gone(pool, monkeypatch, is_killed):
    async def get(request):
        begun.append(1)
        await stopped.wait()
        answered.append(1)
        return replies[request.payload[0]]

    async def until(condition):
        while not condition():
            await asyncio.sleep(0.005)

    async def main(server):
        server.handle("get", get)
        server.serve(SERVER)
        with subprocess.Popen([sys.executable, "-c", CALLER]) as caller:
            try:
                await until(lambda: len(begun) == CALLS)
                caller.send_signal(signal.SIGSTOP)
                stopped.set()
                await until(lambda: len(answered) == CALLS)
                in_file = bytes_in_files_of(folder)
            finally:
                caller.send_signal(signal.SIGKILL if is_killed else signal.SIGCONT)
            assert (await asyncio.to_thread(caller.wait) == 0) != is_killed
        assert in_file >= CALLS * REPLY_BYTES - (300 << 20)
        await until(lambda: server.counters()["peers"] == 0)
        await asyncio.wait_for(until(lambda: bytes_in_files_of(folder) == 0), 60)

    os.mkdir(folder := os.path.abspath("temporary"))
    monkeypatch.setenv("TMPDIR", folder)
    replies = [bytes([number]) * REPLY_BYTES for number in range(CALLS)]
    begun, answered, stopped = [], [], asyncio.Event()
    with cnb.RpcNode(pool, plain_text=True) as server:
        asyncio.run(main(server))
