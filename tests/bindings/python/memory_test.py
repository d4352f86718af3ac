"""RecoverableMemory, in both modes."""
import contextlib
import subprocess
import sys

import pytest

import cinnabar_log as cnb


@pytest.fixture(params=[False, True])
def opened(request, pool):
    @contextlib.contextmanager
    def open_memory():
        memory = cnb.RecoverableMemory("memory", [("plain", 100), ("heap", 1 << 16)],
                                       in_place=request.param)
        with cnb.Node(pool, [memory]) as node:
            yield node, memory
    return open_memory


def first_bytes(opened):
    with opened() as (node, memory), node.begin() as reader, memory.edit(reader.tid) as edit:
        return edit.read(0, 4)


def test_a_commit_survives_and_an_exception_restores(opened):
    with opened() as (node, memory):
        with node.begin() as transaction, memory.edit(transaction.tid) as edit:
            edit.write(0, b"kept")
        memory.truncate()
        with pytest.raises(cnb.Aborted), node.begin() as transaction:
            with pytest.raises(KeyError), memory.edit(transaction.tid, no_restore=True) as edit:
                edit.write(1, bytearray(b"xx"))
                assert edit.read(0, 4) == b"kxxt"
                raise KeyError
        with node.begin() as reader, memory.edit(reader.tid) as edit:
            assert edit.read(0, 4) == b"kept"
    assert first_bytes(opened) == b"kept"


def test_a_lazy_commit_is_durable_after_a_flush(opened):
    with opened() as (_, memory):
        memory.commit_lazily(lambda edit: edit.write(0, b"lazy"))
        with pytest.raises(ZeroDivisionError):
            memory.commit_lazily(lambda edit: (edit.write(0, b"lost"), 1 / 0))
        memory.flush()
    assert first_bytes(opened) == b"lazy"


def test_the_heap_is_found_from_its_root(opened):
    with opened() as (node, memory), node.begin() as first, memory.edit(first.tid) as edit:
        block = edit.allocate(5, region=1)
        edit.write(block, b"hello", region=1)
        edit.write(edit.root(8, region=1), block.to_bytes(8), region=1)
    with opened() as (node, memory), pytest.raises(cnb.InvalidArgument, match="double free"):
        with node.begin() as second, memory.edit(second.tid) as edit:
            assert int.from_bytes(edit.read(edit.root(8, 1), 8, 1)) == block
            edit.free(block, 1)
            assert edit.read(block, 5, 1) == b"hello"
            edit.free(block, 1)


@pytest.mark.parametrize("offset, region", [(99, 0), (2**62, 0), (-1, 0), (0, 2)])
def test_a_range_outside_is_refused(opened, offset, region):
    with opened() as (node, memory), pytest.raises(cnb.InvalidArgument):
        with node.begin() as transaction, memory.edit(transaction.tid) as edit:
            edit.write(0, b"lost")
            edit.write(offset, b"ab", region)
    assert first_bytes(opened) == bytes(4)


def test_closing_the_node_aborts_an_open_edit(opened):
    with opened() as (node, memory):
        transaction = node.begin()
        edit = memory.edit(transaction.tid)
        edit.write(0, b"lost")
    with pytest.raises(cnb.Closed):
        edit.read(0, 4)
    assert first_bytes(opened) == bytes(4)


def test_a_program_without_standard_output_does_not_print_into_its_region(pool):
    program = """if True:
        import cinnabar_log as cnb, ctypes, os
        os.close(1)
        with cnb.Node("pool", [cnb.RecoverableMemory("memory", [("region", 65536)])]):
            assert ctypes.CDLL(None).write(1, b"progress", 8) == -1
        """
    for _ in range(2):
        subprocess.run([sys.executable, "-c", program], check=True)
