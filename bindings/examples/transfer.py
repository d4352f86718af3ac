"""A durable transfer between two processes. Start the server with `bank`, the client without."""
import contextlib
import sys
import cinnabar_log as cnb


def add(tid: cnb.Tid, amount: int) -> bytes:
    balance = int(account.get(tid, b"balance", mode="exclusive") or 100)
    account.put(tid, b"balance", new := b"%d" % (balance + amount))
    return new


serves, bank, account = len(sys.argv) > 1, "ipc://bank.socket", cnb.KeyValueStore("account")
pool = "bank.pool" if serves else "client.pool"
with contextlib.suppress(cnb.AlreadyExists):
    cnb.create(pool)
with cnb.RpcNode(pool, [account], id=1 if serves else 2, peers=[] if serves else [bank],
                 plain_text=True) as node:
    if serves:
        node.handle("deposit", lambda request: add(request.tid, int(request.payload)))
        node.serve(bank)
        sys.stdin.readline()  # It serves until Enter.
    else:
        node.wait_for(bank)
        with node.begin() as transfer:  # At its end both balances change, durably, or neither.
            here = add(transfer.tid, -10)
            there = node.call(transfer.tid, bank, "deposit", b"10")
        print(int(here), "here,", int(there), "at the bank")
        node.drain()  # The bank acknowledges the outcome.
