"""Two Python nodes over TCP. The script's first argument is the build, and it is its own server."""
import asyncio
import contextlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
sys.path.insert(0, f"{sys.argv[1]}/bindings/python")
import cinnabar_log as cnb  # noqa: E402
import harness  # noqa: E402
from cinnabar_log.handlers import AsyncHandler, Handler  # noqa: E402
from cinnabar_log.node import AnyParticipant  # noqa: E402

__all__ = "Rig", "cnb", "harness"


class Rig:
    def __init__(self, options: cnb.Options) -> None:
        self._options = options
        self.is_server = sys.argv[2:3] == ["serve"]

    def serve(self, participant: AnyParticipant,
              handlers: Mapping[str, Handler | AsyncHandler]) -> None:
        """Returns when the client has ended."""
        async def run() -> None:
            async with self._open(sys.argv[3], 1, [participant], []) as node:
                for name, handler in handlers.items():
                    node.handle(name, handler)
                print(node.serve("tcp://127.0.0.1:0"), flush=True)
                await asyncio.to_thread(sys.stdin.read)

        asyncio.run(run())

    @contextlib.contextmanager
    def client(self, place: str, *own: AnyParticipant) -> Iterator[tuple[cnb.RpcNode, str]]:
        """Starts the server, and gives the client's node with the server's address."""
        with (tempfile.TemporaryDirectory(prefix="cinnabar-bench.", dir=place) as folder,
              subprocess.Popen([sys.executable, *sys.argv[:2], "serve", folder],
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process):
            assert process.stdout
            server = f"tcp://127.0.0.1:{int(process.stdout.readline())}"
            with self._open(folder, 2, list(own), [server]) as node:
                node.wait_for(server)
                yield node, server
                node.drain()

    def _open(self, folder: str, number: int, participants: list[AnyParticipant],
              peers: list[str]) -> cnb.RpcNode:
        cnb.create(pool := f"{folder}/{number}.pool")
        return cnb.RpcNode(pool, participants, id=number, peers=peers, plain_text=True,
                           options=self._options)
