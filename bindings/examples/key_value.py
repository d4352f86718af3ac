"""The store of key_value.cpp in Python. Both programs can open the same pool."""
import os
import sys
from collections.abc import Iterable

import cinnabar_log as cnb


class Store(cnb.LoggedState):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.data: dict[bytes, bytes] = {}

    def put(self, tid: cnb.Tid, key: bytes, value: bytes) -> None:
        self.write(tid, key, (key, value))  # locks the key and logs the record

    def get(self, tid: cnb.Tid, key: bytes) -> bytes | None:
        def look(own_records: list[cnb.Fields]) -> bytes | None:
            return own_records[-1][1] if own_records else self.data.get(key)
        return self.look_up(tid, key, look)  # passes what this transaction wrote for the key

    def apply(self, record: cnb.Fields) -> None:
        self.data[record[0]] = record[1]

    def save(self) -> Iterable[cnb.Fields]:
        return self.data.items()


if __name__ == "__main__":
    path = sys.argv[1] if len(sys.argv) > 1 else "store.pool"
    if not os.path.exists(path):
        cnb.create(path)
    store = Store("store")
    with cnb.Node(path, [store]) as node, node.begin() as transaction:
        runs = int(store.get(transaction.tid, b"runs") or 0) + 1
        store.put(transaction.tid, b"runs", b"%d" % runs)
    print("run", runs)
