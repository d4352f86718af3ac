"""Stores a golden pool with the description of what must be read from it."""
import lzma
import sys
from pathlib import Path

import agreement
import digest
import reader

XZ_PRESET = 9 | lzma.PRESET_EXTREME


def _agreed(teller, path, with_archive=False):
    """Exits unless the engine and the independent reader read the same."""
    engine = agreement.engine_says(teller, path, with_archive)
    pool, read = agreement.reader_says(path.read_bytes(), with_archive)
    differences = agreement.differences(engine, read)
    if pool is None or differences:
        sys.exit(f"{path.name}: " + "\n".join(differences or [str(read)]))
    return pool, digest.digested(read)


def store(teller, path, folder, what):
    """Writes NAME.pool.xz and NAME.json to the folder, where NAME is the pool file's name."""
    path, folder = Path(path), Path(folder)
    pool, read = _agreed(teller, path)
    dumps = {stream.name: reader.dump(pool, stream.name)[2] for stream in pool.streams}
    expected = {"what": what, "incompatible_features": pool.superblock.incompatible_features,
                "compatible_features": pool.superblock.compatible_features,
                "check_exit_code": reader.check_json(pool)[1], "dump_exit_codes": dumps, **read}
    if pool.archive:
        expected["streams_with_archive"] = _agreed(teller, path, with_archive=True)[1]["streams"]
    packed = lzma.compress(path.read_bytes(), preset=XZ_PRESET)
    (folder / f"{path.name}.pool.xz").write_bytes(packed)
    (folder / f"{path.name}.json").write_text(digest.text_of(expected), encoding="utf-8")
    records = sum(len(stream["records"]) for stream in read["streams"])
    print(f"{path.name}: {len(packed)} bytes, {records} records, {len(read['damage'])} findings")
