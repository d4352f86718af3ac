"""Deterministic pools for each feature bit, written through pool_driver.

features_test.py examines them, and tests/golden/make_features stores them as golden pools.
"""
import json
import os
from pathlib import Path

import agreement

MIB = 1 << 20
STREAM = "orders"


class EngineError(Exception):
    def __init__(self, code, message):
        super().__init__(f"{code}: {message}")
        self.code = code


class Driver(agreement.Helper):
    def call(self, name, /, **arguments):
        reply = json.loads(self.ask(json.dumps({"call": name, **arguments}, default=os.fspath)))
        if "error" in reply:
            raise EngineError(reply["error"], reply["message"])
        return reply["value"]


class Writer:
    """A new pool with one stream and one service. Remembers what the stream must deliver."""

    def __init__(self, driver, path, segment_bytes=2048, **options):
        self.driver, self.path = driver, path
        self.written = {}       # The payloads by origin LSN, without the truncated ones.
        self.count = 0
        driver.call("create", path=path, segment_bytes=segment_bytes, **options)
        driver.call("open", path=path)
        self.call("add_stream")
        self.service = self.call("add_service", name="store")

    def call(self, name, /, **arguments):
        return self.driver.call(name, **{"stream": STREAM, **arguments})

    def _payload(self, length):
        """The period is odd, so that no two neighbouring pieces are equal."""
        self.count += 1
        text = f"record {self.count:05};"
        return [text, length], (text.encode() * (length // len(text) + 1))[:length]

    def append(self, length, **options):
        pattern, payload = self._payload(length)
        lsn = self.call("append", payload=pattern, **options)
        self.written[lsn] = payload
        return lsn

    def batch(self, *lengths):
        patterns, payloads = zip(*map(self._payload, lengths))
        lsns = self.call("append_atomic_batch", payloads=patterns)
        self.written.update(zip(lsns, payloads))
        return lsns

    def truncate_after(self, lsn):
        self.call("truncate_after", lsn=lsn)
        self.written = {at: payload for at, payload in self.written.items() if at <= lsn}

    def release(self, lsn):
        self.call("release", service=self.service, lsn=lsn)

    def close(self):
        self.driver.call("close")
        return self

    def kill(self):
        """Leaves the file as a process would that is killed now."""
        data = Path(self.path).read_bytes()
        self.close()
        Path(self.path).write_bytes(data)
        return self


def runs(driver, path):
    """Every kind of run. The original of one carried large record is released, of another not."""
    writer = Writer(driver, path)
    first = writer.append(20)
    released = writer.append(2500, service=writer.service, kind=3, previous=first)
    mark = writer.append(30)
    del writer.written[first]
    retained = writer.append(900, kind=4, previous=mark, lazy=True)
    writer.append(289)      # One byte more than a frame holds.
    writer.batch(10, 40, 70)
    writer.append(5000, service=writer.service)
    writer.batch(200, 280, 2000, 1, 250, 260, 600)
    writer.call("carry_forward", lsn=released)
    writer.call("carry_forward", lsn=retained)
    writer.append(50)
    writer.release(mark)
    return writer.close()


def last_run(driver, path, *lengths):
    """Killed after a large record, or after an atomic batch if there are several lengths."""
    writer = Writer(driver, path)
    writer.append(700)
    writer.append(40)
    if len(lengths) == 1:
        writer.append(*lengths)
    else:
        writer.batch(*lengths)
    return writer.kill()


def plain(driver, path):
    """Several segments of ordinary records, and no feature bit."""
    writer = Writer(driver, path)
    for i in range(30):
        writer.append(1 + i * 37 % 288)
    return writer.close()


def truncated(driver, path):
    """One truncation within a segment, and one across several."""
    writer = Writer(driver, path)
    for count in (2, 25):
        kept = writer.append(100)
        for i in range(count):
            writer.append(1 + i * 37 % 288)
        writer.truncate_after(kept)
    writer.append(60)
    return writer.close()


def grown(driver, path):
    """Grown by itself for 6 MiB of records, which are then released, and once more by a call."""
    writer = Writer(driver, path, 256 << 10, max_pool_bytes=32 * MIB)
    for _ in range(104):
        writer.append(60_000, lazy=True)
    writer.written.clear()
    writer.release(writer.append(100))
    writer.call("grow", pool_bytes=17 * MIB)
    writer.append(200)
    return writer.close()


def archived(driver, path, folder, backup=None):
    """Most of the stream is in the archive, and a large record spans archive and pool. The archive
    also has a stream that was removed. `backup` is copied before anything is archived."""
    writer = Writer(driver, path)
    writer.call("set_archive", folder=folder)
    writer.append(100)
    if backup:
        driver.call("copy", path=path, to=backup)
    writer.call("add_stream", stream="removed")
    for length in (30, 2000, 50):
        writer.call("append", stream="removed", payload=["removed", length])
    writer.call("remove_stream", stream="removed")
    for i in range(12):
        writer.append(1 + i * 37 % 288)
    writer.batch(250, 260, 270, 900, 280)
    writer.append(4000)
    writer.release(writer.append(20))
    writer.append(600)
    return writer.close()


def mirrored(driver, path, mirror):
    """Some records are copied to the new mirror. The later ones, a service row and a low-water mark
    are written to both files."""
    writer = Writer(driver, path)
    released = writer.append(20)
    mark = writer.append(100)
    writer.close()
    driver.call("set_mirror", path=path, mirror=mirror)
    driver.call("open", path=path)
    for i in range(20):
        writer.append(1 + i * 37 % 288, lazy=i % 3 == 0)
    writer.release(mark)
    del writer.written[released]
    writer.call("add_service", name="index")
    return writer.close()
