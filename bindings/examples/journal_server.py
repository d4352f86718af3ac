"""A server with one thread that answers each line with its LSN, once the line is durable."""
import asyncio
import contextlib
import os
import sys

import cinnabar_log as cnb


async def serve(pool: str, address: str) -> None:
    if not os.path.exists(pool):
        cnb.create(pool, max_pool_bytes=1 << 30)
    with cnb.Log(pool) as log:
        journal = log.stream("journal", create=True)

        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                while True:
                    line = await reader.readuntil(b"\n")
                    # The lines of all clients that arrive during a sync share the next one.
                    writer.write(b"%d\n" % await journal.append_async(line))
                    await writer.drain()
            except asyncio.LimitOverrunError:
                writer.write(b"error: a line has more than 64 KiB\n")
            except cnb.Error as error:
                writer.write(f"error: {error}\n".encode())
            except (asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
                pass  # The client has left, or the server stops. Half a line is not stored.
            finally:
                writer.close()

        async with await asyncio.start_unix_server(answer, address) as server:
            print("listening", flush=True)
            await server.serve_forever()


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: journal_server.py POOL SOCKET")
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(sys.argv[1], sys.argv[2]))
