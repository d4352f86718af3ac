"""A failed call does not commit, and a commit that has returned is visible at other nodes."""
import asyncio
import contextlib
import threading
import time

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"


@contextlib.contextmanager
def two_nodes(participant, *handlers, **of_client):
    for name in "server", "client":
        cnb.create(name, pool_bytes=8 << 20, segment_bytes=256 << 10)
    with (cnb.RpcNode("server", [participant], plain_text=True) as server,
          cnb.RpcNode("client", id=2, peers=SERVER, plain_text=True, **of_client) as client):
        for handler in handlers:
            server.handle(handler.__name__, handler)
        server.serve(SERVER)
        client.wait_for(SERVER, 60)
        yield server, client


class Board(cnb.Participant):
    """It is read without locks, and logs only when it votes."""
    name, keeps_records, has_lock_free_readers = "board", True, True

    def __init__(self):
        self.may_end, self.has_ended = threading.Event(), False

    def recover(self, checkpoint, records):
        pass

    def vote(self, question):
        question.append(b"posted")
        return cnb.Vote.RECOVERABLE

    def end(self, tid, outcome):
        self.may_end.wait(60)
        self.has_ended = True

    def post(self, request):
        with self.enter(request.tid) as work:
            work.note_write()

    def post_and_fail(self, request):
        self.post(request)
        return cnb.NotFound("no such board")


@pytest.mark.parametrize("early_return", [False, True])
def test_a_commit_awaits_lock_free_readers_unless_it_returns_early(early_return):
    board = Board()
    with two_nodes(board, board.post, early_return=early_return) as (_, client):
        with client.begin() as transaction:
            client.call(transaction, SERVER, "post")
            if not early_return:
                threading.Timer(0.05, board.may_end.set).start()
        assert board.has_ended != early_return
        board.may_end.set()


def test_an_error_after_a_noted_write_dooms():
    board = Board()
    board.may_end.set()
    with two_nodes(board, board.post_and_fail) as (_, client):
        with pytest.raises(cnb.Aborted, match="call_failed"), client.begin() as transaction:
            with pytest.raises(cnb.NotFound):
                client.call(transaction, SERVER, "post_and_fail")


@pytest.mark.parametrize("loop_leads", [True, False])
@pytest.mark.parametrize("has_replied", [False, True])
def test_a_cancelled_call_dooms_even_if_its_reply_has_arrived(has_replied, loop_leads):
    def deposit(request):
        store.put(request, b"balance", b"10")
        has_written.set()
        may_reply.wait(60)

    async def main():
        transaction = client.begin()
        call = asyncio.create_task(client.call_async(transaction, SERVER, "deposit"))
        await asyncio.to_thread(has_written.wait, 60)
        if has_replied:
            may_reply.set()
            time.sleep(0.2)  # The loop takes no completion meanwhile.
        call.cancel()
        with pytest.raises(asyncio.CancelledError):
            await call
        may_reply.set()
        with pytest.raises(cnb.Aborted):
            await transaction.commit_async()

    store, has_written, may_reply = cnb.KeyValueStore("store"), threading.Event(), threading.Event()
    with two_nodes(store, deposit, loop_leads=loop_leads) as (_, client):
        asyncio.run(main())
        assert store.snapshot().get(b"balance") is None


def test_the_error_of_an_async_handler_is_judged_by_its_own_writes():
    async def look_up(request):
        await store.get_async(request, b"missing")
        await has_written.wait()
        return cnb.NotFound("no such account")

    async def deposit(request):
        await store.put_async(request, b"balance", request.payload)
        has_written.set()
        return cnb.NotFound("no such branch") if request.payload == b"half" else None

    async def transfer(client, amount):
        async with client.begin() as transaction:
            await asyncio.gather(client.call_async(transaction, SERVER, "look_up"),
                                 client.call_async(transaction, SERVER, "deposit", amount),
                                 return_exceptions=True)

    async def main():
        with two_nodes(store, look_up, deposit) as (_, client):
            await transfer(client, b"10")
            with pytest.raises(cnb.Aborted):
                await transfer(client, b"half")
            assert store.snapshot().get(b"balance") == b"10"

    store, has_written = cnb.KeyValueStore("store"), asyncio.Event()
    asyncio.run(main())


def test_a_write_that_is_cancelled_too_late_dooms(pool):
    async def main():
        holder, writer = node.begin(), node.begin()
        store.put(holder, b"key", b"first")
        write = asyncio.create_task(store.put_async(writer, b"key", b"second"))
        await asyncio.sleep(0)
        holder.commit()
        time.sleep(0.2)  # The write gets its lock, and the loop takes no completion.
        write.cancel()
        with pytest.raises(asyncio.CancelledError):
            await write
        with contextlib.suppress(cnb.Aborted):
            await writer.commit_async()

    with cnb.Node(pool, [store := cnb.KeyValueStore("store")]) as node:
        asyncio.run(main())
        assert store.snapshot().get(b"key") == b"first"
