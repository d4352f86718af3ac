"""What a loop that leads its node leaves to the node's threads."""
import asyncio
import contextlib
import threading

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"


@contextlib.contextmanager
def nodes(pool, **options):
    cnb.create("client", pool_bytes=8 << 20, segment_bytes=64 << 10)
    with (cnb.RpcNode(pool, plain_text=True) as server,
          cnb.RpcNode("client", id=2, peers=SERVER, plain_text=True, **options) as client):
        server.handle("echo", lambda request: request.payload)
        server.serve(SERVER)
        client.wait_for(SERVER, 60)
        yield server, client


@pytest.fixture
def rounds(monkeypatch):
    """The threads that have run a round since it was last cleared."""
    def run_round(node):
        threads.add(threading.get_ident())
        return real(node)

    threads, real = set(), cnb._native.rpc_run_round
    monkeypatch.setattr(cnb._native, "rpc_run_round", run_round)
    return threads


@pytest.mark.parametrize("ending", ["commit", "abort", "abort_during_call"])
def test_the_loop_runs_no_breadcrumb_and_no_handler_of_on_end(pool, ending):
    def note(*_):
        threads.append(threading.get_ident())

    async def main(server, client):
        async def work(request):
            cnb.Breadcrumbs(server, request.tid).user("window", note)
            server.on_end(request.tid, note)
            begun.set()
            while ending == "abort_during_call" and not request.is_caller_gone:
                await asyncio.sleep(0.001)

        begun = asyncio.Event()
        server.handle("work", work)
        for count in range(1, 21):
            transaction = client.begin()
            call = asyncio.create_task(client.call_async(transaction, SERVER, "work"))
            await (begun.wait() if ending == "abort_during_call" else call)
            begun.clear()
            await transaction.commit_async() if ending == "commit" else transaction.abort()
            await asyncio.gather(call, return_exceptions=True)
            while len(threads) < 2 * count:
                await asyncio.sleep(0.001)

    threads = []
    with nodes(pool) as both:
        asyncio.run(main(*both))
    assert threading.get_ident() not in threads


@pytest.mark.parametrize("loop_leads", [True, False])
def test_a_loop_leads_unless_the_program_declines(pool, rounds, loop_leads):
    with nodes(pool, loop_leads=loop_leads) as (_, client):
        for _ in range(2):
            rounds.clear()
            assert asyncio.run(client.call_async(None, SERVER, "echo", b"ore")) == b"ore"
            assert bool(rounds) == loop_leads


@pytest.mark.parametrize("use", ["call", "commit"])
def test_no_loop_leads_once_two_have_used_the_node_at_the_same_time(pool, rounds, use):
    async def second(client):
        async with client.begin():
            if use == "call":
                await client.call_async(None, SERVER, "echo")

    async def first(client):
        await client.call_async(None, SERVER, "echo")
        assert rounds
        await asyncio.to_thread(asyncio.run, second(client))
        rounds.clear()
        await client.call_async(None, SERVER, "echo")

    with nodes(pool) as (_, client):
        asyncio.run(first(client))
        asyncio.run(client.call_async(None, SERVER, "echo"))
    assert not rounds
