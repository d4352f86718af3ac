"""A cooperative web cache in the manner of Coral (Freedman, Freudenthal and Mazieres, NSDI 2004).

    coral.py ORIGIN_HOST:PORT OWN_ADDRESS ALL_ADDRESSES...

Each node prints the port of its HTTP proxy, and runs until Enter. It fetches an object from another
node that holds it, and from the origin only if none does. /.pointers lists its index.

The index maps an object to *pointers*, which are the addresses of its holders. A node walks towards
the object's key by XOR distance, and stops at the first pointers. It stores its own pointer as far
along that walk as it can: a node that is full or busy leaves it one hop earlier. So the nodes near
a popular key are not flooded.

A pointer is a breadcrumb of its holder's session. When the holder dies, the pointer vanishes.
This example evicts nothing, and ignores HTTP's cache headers.
"""
import collections
import contextlib
import functools
import hashlib
import http.client
import http.server
import json
import sys
import threading
import time
from concurrent.futures import Future
from typing import Any

import cinnabar_log as cnb

POINTERS_MAX = 2           # With so many pointers for an object, a node is full.
STORES_PER_MINUTE_MAX = 4  # With more requests to store one, it is busy.
KEY_BITS = 64
TIMEOUT_S = 30


def key_of(name: str) -> int:
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:KEY_BITS // 8])


def walk(start: str, path: str, addresses: set[str]) -> list[str]:
    """Corrects one bit of the key at a time. The last node is the closest to the object's key."""
    keys = {address: key_of(address) for address in addresses}
    target, key, hops = keys[start], key_of(path), [start]
    for bit in reversed(range(KEY_BITS)):
        target ^= (target ^ key) & 1 << bit
        if (closest := min(keys, key=lambda address: keys[address] ^ target)) != hops[-1]:
            hops.append(closest)
    return hops


class Index:
    """This node's part of the index."""

    def __init__(self, node: cnb.RpcNode) -> None:
        self.node, self.lock = node, threading.RLock()
        self.pointers: dict[str, list[str]] = collections.defaultdict(list)
        self.stores: dict[str, list[float]] = collections.defaultdict(list)

    def answer(self, client: cnb.Tid | None, verb: str, path: str, holder: str) -> Any:
        """`find` only looks. `claim` stores the pointer if there is none, and `store` always does.
        They return the earlier pointers. `offer` tells whether the node has room for one."""
        with self.lock:
            known, now = list(self.pointers.get(path, ())), time.monotonic()
            if verb == "offer":
                self.stores[path] = [*(at for at in self.stores[path] if at > now - 60), now]
                return len(known) < POINTERS_MAX and len(self.stores[path]) <= STORES_PER_MINUTE_MAX
            is_stored = verb == "store" and holder not in known or verb == "claim" and not known
            if is_stored:
                self.pointers[path].append(holder)
        if is_stored and client:  # The handler keeps the client's transaction open meanwhile.
            cnb.Breadcrumbs(self.node, client).user(f"a pointer to {holder}",
                                                    lambda: self.remove(path, holder))
        return known

    def listing(self) -> bytes:
        with self.lock:
            return json.dumps(self.pointers).encode()

    def remove(self, path: str, holder: str) -> None:
        with self.lock:
            self.pointers[path].remove(holder)


class Cache:
    def __init__(self, origin: str, address: str, addresses: set[str]) -> None:
        self.origin, self.address, self.addresses = origin, address, addresses | {address}
        self.objects: dict[str, Future[bytes]] = {}
        self.node = cnb.RpcNode(None, peers=addresses - {address}, plain_text=True)
        self.index = Index(self.node)
        self.node.handle("index", lambda request: json.dumps(
            self.index.answer(request.client(), *json.loads(request.payload))).encode())
        self.node.handle("get", self.hand_out)
        self.node.serve(address)
        for peer in addresses - {address}:
            with contextlib.suppress(cnb.TimedOut):  # It may join later.
                self.node.wait_for(peer, TIMEOUT_S)

    def hand_out(self, request: cnb.Request) -> bytes | cnb.Error:
        held = self.objects.get(request.payload.decode())
        if held is None or held.exception():  # It waits for a download that is under way.
            return cnb.NotFound("this node does not hold the object")
        return held.result()

    def get(self, path: str) -> bytes:
        """Concurrent requests for an object share one download."""
        own: Future[bytes] = Future()
        if (shared := self.objects.setdefault(path, own)) is not own:
            return shared.result()
        try:
            own.set_result(self.download(path))
        except (OSError, http.client.HTTPException, cnb.Error) as error:
            del self.objects[path]
            own.set_exception(error)
        return own.result()

    def download(self, path: str) -> bytes:
        hops, holders = self.find(path)
        if not holders:  # Its claim is its pointer.
            return self.ask_origin(path)
        for holder in holders:
            with contextlib.suppress(cnb.Error):
                body = self.node.call(None, holder, "get", path.encode(), timeout=TIMEOUT_S)
                break
        else:
            body = self.ask_origin(path)
        with contextlib.suppress(cnb.Error):
            self.publish(path, hops)
        return body

    def find(self, path: str) -> tuple[list[str], list[str]]:
        """Returns the walk and the holders. Only one node's claim at its end finds no holder."""
        reachable = set(self.addresses)
        while True:
            hops = walk(self.address, path, reachable)
            try:
                for hop in hops:
                    if holders := self.ask(hop, "claim" if hop == hops[-1] else "find", path):
                        break
                return hops, holders
            except (cnb.Unavailable, cnb.TimedOut):
                reachable.remove(hop)

    def publish(self, path: str, hops: list[str]) -> None:
        place = hops[0]
        for hop in hops[1:]:
            if not self.ask(hop, "offer", path):
                break
            place = hop
        self.ask(place, "store", path)

    def ask(self, hop: str, verb: str, path: str) -> Any:
        if hop == self.address:
            return self.index.answer(None, verb, path, self.address)
        question = json.dumps([verb, path, self.address]).encode()
        return json.loads(self.node.call(None, hop, "index", question, timeout=TIMEOUT_S))

    def ask_origin(self, path: str) -> bytes:
        with contextlib.closing(http.client.HTTPConnection(self.origin, timeout=TIMEOUT_S)) as link:
            link.request("GET", path)
            response = link.getresponse()
            if response.status != 200:
                raise OSError(f"the origin answers {response.status}")
            return response.read()


class Proxy(http.server.BaseHTTPRequestHandler):
    def __init__(self, cache: Cache, *arguments: Any) -> None:
        self.cache = cache
        super().__init__(*arguments)

    def do_GET(self) -> None:
        try:
            body = (self.cache.index.listing() if self.path == "/.pointers"
                    else self.cache.get(self.path))
        except (OSError, http.client.HTTPException, cnb.Error) as error:
            return self.send_error(502, explain=str(error))
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    cache = Cache(sys.argv[1], sys.argv[2], set(sys.argv[3:]))
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Proxy, cache))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_port, flush=True)
    sys.stdin.readline()
