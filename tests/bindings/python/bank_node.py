"""A branch of a bank as an event loop. Usage: bank_node.py ID SEED

It transfers money through two other branches until its input has a line, and cancels some of its
calls and commits. It prints what it was told of each transfer, and the test keeps that ledger.
"""
import asyncio
import contextlib
import json
import os
import random
import sys

import cinnabar_log as cnb

IDS = 1, 2, 3
ACCOUNTS = 8


def address_of(number):
    return f"ipc://{number}.socket"


class Accounts(cnb.LoggedState):
    def __init__(self):
        super().__init__("accounts")
        self.balances, self.transfers = {}, []

    def apply(self, record):
        name, account, balance = record
        self.balances[account] = int(balance)
        if name:
            self.transfers.append(name.decode())

    def save(self):
        yield from ([name.encode(), b"", b"0"] for name in self.transfers)
        yield from ([b"", account, b"%d" % balance] for account, balance in self.balances.items())

    async def add(self, tid, name, amount):
        account = b"%d" % random.randrange(ACCOUNTS)
        await self.lock_async(tid, account)
        old = self.look_up(tid, account,
                           lambda own: int(own[-1][2]) if own else self.balances.get(account, 0))
        await self.write_async(tid, account, [name.encode(), account, b"%d" % (old + amount)])


async def impatiently(awaitable):
    patience = random.expovariate(300) if random.random() < 0.1 else 60
    return await asyncio.wait_for(awaitable, patience)


async def main(own, seed):
    async def deposit(request):
        name, rest = json.loads(request.payload)
        await accounts.add(request, name, 1)
        if rest:
            await impatiently(node.call_async(request, address_of(rest[0]), "deposit",
                                              json.dumps([name, rest[1:]]).encode()))

    async def transfer(name):
        first, second = random.sample(others, 2)
        transaction = node.begin(random.choice([0.01, 2, 2, 2]))
        try:
            await impatiently(accounts.add(transaction, name, -2))
            await impatiently(node.call_async(transaction, address_of(first), "deposit",
                                              json.dumps([name, [second]]).encode(),
                                              timeout=random.choice([0.002, None, None, None])))
        except (cnb.Error, TimeoutError):
            transaction.abort()
            await asyncio.sleep(0.005)
            return "aborted"
        with contextlib.suppress(cnb.Error, TimeoutError):
            await impatiently(transaction.commit_async())
        with contextlib.suppress(cnb.Error):
            await transaction.commit_async()
        return transaction.outcome.name.lower()

    async def teller(number):
        count = 0
        while not stopping.done():
            name = f"{own}.{seed}.{number}.{(count := count + 1)}"
            print(await transfer(name), name, flush=True)

    random.seed(seed)
    others = [number for number in IDS if number != own]
    with contextlib.suppress(cnb.AlreadyExists):
        cnb.create(f"{own}.pool", pool_bytes=32 << 20)
    async with cnb.RpcNode(f"{own}.pool", [accounts := Accounts()], id=own, plain_text=True,
                           peers=map(address_of, others)) as node:
        node.handle("deposit", deposit)
        node.serve(address_of(own))
        stopping = asyncio.create_task(asyncio.to_thread(sys.stdin.readline))
        await asyncio.gather(*map(teller, range(8)))
        print("stopped", flush=True)
        await asyncio.to_thread(sys.stdin.readline)  # All branches have stopped.
        await node.drain_async(100)
        while len(asyncio.all_tasks()) > 1:
            await asyncio.sleep(0.01)
        print("state", json.dumps({"sum": sum(accounts.balances.values()),
                                   "transfers": accounts.transfers,
                                   "descriptors": len(os.listdir("/proc/self/fd"))}), flush=True)
        await asyncio.to_thread(sys.stdin.readline)


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]), int(sys.argv[2])))
