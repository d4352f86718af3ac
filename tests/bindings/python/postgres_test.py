"""A PostgreSQL server of the test's own, as a participant of Python nodes."""
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time

import pytest

import cinnabar_log as cnb


@pytest.fixture(scope="module")
def connection():
    programs = pathlib.Path(os.environ["CINNABAR_INITDB"]).resolve().parent
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root.
    with tempfile.TemporaryDirectory(prefix="cinnabar-postgres.") as folder:
        if user:
            shutil.chown(folder, user)
        alone = {"user": user, "cwd": folder, "env": {}, "stdout": subprocess.DEVNULL}
        subprocess.run([programs / "initdb", "--pgdata=data", "--username=admin", "--auth=trust",
                        "--encoding=LATIN1", "--no-locale", "--no-sync"], check=True, **alone)
        with subprocess.Popen(["setpriv", "--pdeathsig=QUIT", programs / "postgres", "-D", "data",
                               "-k", folder, "--fsync=off", "--listen_addresses=",
                               "--max_prepared_transactions=8"], **alone) as server:
            try:
                while subprocess.run([programs / "pg_isready", "-h", folder], **alone).returncode:
                    assert server.poll() is None
                    time.sleep(0.05)
                yield f"host={folder} user=admin dbname=postgres"
            finally:
                server.send_signal(signal.SIGQUIT)


@pytest.mark.parametrize("as_uri", [False, True])
def test_values_and_errors(connection, pool, as_uri):
    uri = "postgresql://?" + connection.replace(" ", "&")
    database = cnb.Postgres(f"values{as_uri}", uri if as_uri else connection)
    with cnb.Node(pool, [database]) as node:
        with node.begin() as transaction:
            rows = database.execute(
                transaction.tid, "SELECT $1::text, length($1), $2::int + 1, $3::text, "
                "NOT $4::bool, $5::bytea, $6::float8", "é'; --", 41, None, True, b"\0", 0.1)
            assert rows == ([("é'; --", "6", "42", None, "f", "\\x00", "0.1")], "SELECT 1", 1)
            with pytest.raises(TypeError, match="as their text"):
                database.execute(transaction.tid, "SELECT $1", [1])
            with pytest.raises(ValueError, match="null"):
                database.execute(transaction.tid, "SELECT $1", "a\0b")
        with pytest.raises(cnb.Aborted) as raised, node.begin() as transaction:
            database.execute(transaction.tid, "SELECT 1 / 0")
        assert cnb.sqlstate_of(raised.value) == "22012"
    with pytest.raises(cnb.Closed):
        database.execute(transaction.tid, "SELECT 1")


def test_calls_in_flight_take_turns_on_the_database(connection, pool):
    def increment(request):
        (old,), = database.execute(request.tid, "SELECT n FROM counter FOR UPDATE").values
        time.sleep(0.005)
        database.execute(request.tid, "UPDATE counter SET n = $1", int(old) + 1)
        return old.encode()

    database, address = cnb.Postgres("turns", connection), "ipc://turns"
    with (cnb.RpcNode(pool, [database], plain_text=True) as server,
          cnb.RpcNode(None, peers=address, plain_text=True) as client):
        server.run_transaction(
            lambda tid: database.execute(tid, "CREATE TABLE counter AS SELECT 0 AS n"))
        server.handle("increment", increment)
        server.serve(address)
        client.wait_for(address, 60)
        with client.begin() as batch:
            calls = [client.start_call(batch.tid, address, "increment") for _ in range(10)]
            assert sorted(int(call.wait()) for call in calls) == list(range(10))


@pytest.mark.parametrize("statement, can_commit", [
    ("SELECT n FROM {table} WHERE n = 7", True),
    ("UPDATE {table} SET n = 8 WHERE n = 7", True),
    ("UPDATE {table} SET n = 8", False),
    ("WITH added AS (INSERT INTO {table} VALUES (8) RETURNING n) SELECT n FROM added", False)])
def test_a_handlers_error_dooms_only_after_a_write(connection, pool, statement, can_commit):
    def refuse(request):
        database.execute(request.tid, "SET LOCAL work_mem = '8MB'")
        database.execute(request.tid, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        database.execute(request.tid, statement.format(table=table))
        return cnb.NotFound("no such account")

    def add(request):
        database.execute(request.tid, f"INSERT INTO {table} VALUES (1)")

    table = f"accounts_{abs(hash(statement))}"
    database, address = cnb.Postgres(table, connection), "ipc://refusing"
    with (cnb.RpcNode(pool, [database], plain_text=True) as server,
          cnb.RpcNode(None, peers=address, plain_text=True) as client):
        server.run_transaction(
            lambda tid: database.execute(tid, f"CREATE TABLE {table} AS SELECT 0 AS n"))
        server.handle("refuse", refuse)
        server.handle("add", add)
        server.serve(address)
        client.wait_for(address, 60)
        with contextlib.suppress(cnb.Aborted), client.begin() as transaction:
            with pytest.raises(cnb.NotFound):
                client.call(transaction, address, "refuse")
            client.call(transaction, address, "add")
        # PostgreSQL's readers take no locks, so this also shows that the commit has been applied.
        rows = server.run_transaction(lambda tid: database.execute(tid, f"SELECT n FROM {table}"))
        assert sorted(rows.values) == ([("0",), ("1",)] if can_commit else [("0",)])


def test_a_refused_connection_leaves_the_pool_free(connection, pool):
    with pytest.raises(cnb.Error, match="stranger"):
        cnb.Node(pool, [cnb.Postgres("refused", connection + " user=stranger")])
    cnb.Node(pool).close()


def test_a_server_finishes_its_branch_after_it_was_killed_in_doubt(connection, pool):
    program = f"""if True:
        import cinnabar_log as cnb, sys
        database = cnb.Postgres("orders", {connection!r})
        with cnb.RpcNode("pool", [database], plain_text=True) as node:
            node.handle("sql", lambda request: repr(
                database.execute(request.tid, request.payload.decode()).values).encode())
            node.serve("ipc://server")
            sys.stdin.read()
            database.wait_until_settled(60)"""
    owner = """if True:
        import cinnabar_log as cnb
        with cnb.RpcNode("client.pool", id=2, peers="ipc://server", plain_text=True) as client:
            client.wait_for("ipc://server", 60)
            with client.begin() as transaction:
                client.call(transaction.tid, "ipc://server", "sql",
                            b"CREATE TABLE orders AS SELECT 'ore' AS item")"""
    cnb.create("client.pool")
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE) as server:
        decided = subprocess.run([sys.executable, "-c", owner],
                                 env={**os.environ, "CINNABAR_CRASH_AT": "send ended"})
        server.kill()
    assert decided.returncode == -signal.SIGKILL
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE) as server, \
            cnb.RpcNode("client.pool", id=2, peers="ipc://server", plain_text=True) as client:
        client.drain(60)
    assert server.returncode == 0
    with cnb.Node(pool, [database := cnb.Postgres("orders", connection)]) as node:
        rows = node.run_transaction(lambda tid: database.execute(tid, "SELECT item FROM orders"))
        assert rows.values == [("ore",)]
