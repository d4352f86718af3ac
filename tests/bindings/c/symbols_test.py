"""Header, list of symbols and library agree; and each function bears nulls and stale handles."""
import ctypes
import re
import subprocess
import sys

import pytest

ADDED_IN_4 = """
    checkpoint_writer_finish checkpoint_writer_write log_get_archive log_grow log_restore
    log_set_archive participant_begin_checkpoint reader_at reader_next_in_pieces reader_next_many
    reader_next_piece reader_next_within reader_previous reader_wait record_writer_finish
    record_writer_write replay_checkpoint_bytes replay_next_checkpoint_piece stream_begin_record
    stream_oldest stream_truncate_after log_get_mirror log_repair log_set_mirror""".split()
ADDED_IN_5 = """
    edit_allocate edit_declare edit_finish edit_free edit_lock_for_reading edit_read
    edit_root edit_write memory_commit_alone
    memory_commit_lazily memory_edit memory_flush memory_get_region
    memory_open memory_truncate snapshot_add state_checkpoint state_lock state_open
    state_read state_write""".split()
ADDED_IN_6 = """
    can_retry_help run_transaction state_look_up state_read_after state_use_snapshots
    transaction_retry""".split()
ADDED_IN_7 = """
    breadcrumb_child_process breadcrumb_reclaim breadcrumb_temporary_file breadcrumb_user
    node_drain""".split()
ADDED_IN_8 = "stream_force_async stream_request_force transaction_commit_async".split()
ADDED_IN_9 = "reader_wait_async state_lock_async state_write_async".split()
ADDED_IN_10 = "backup_node backup_pool backup_prune backup_restore backup_verify".split()
ADDED_IN_12 = "node_cancel node_counters node_drain_async node_metrics reader_cancel_wait".split()
ADDED_IN_13 = "entries get get_group groups info open term write write_async".split()
ADDED_IN_17 = """
    checkpoint counters cursor_next cursor_open erase erase_async get get_async open put put_async
    scan scan_async snapshot_get snapshot_open snapshot_renew snapshot_visit visit""".split()
ADDED_IN_RPC_3 = """
    responder_client responder_get_caller responder_get_state responder_respond responder_within
    rpc_add_peer rpc_call_async rpc_handle_async rpc_remove_peer rpc_wait_for_async""".split()


@pytest.fixture
def header(source):
    text = "".join((source / "bindings/c/include" / name).read_text()
                   for name in ("cinnabar.h", "cinnabar_crash.h", "cinnabar_kv.h",
                                "cinnabar_raft.h"))
    return re.sub("//.*", "", text)


@pytest.fixture
def library(build):
    return ctypes.CDLL(build / "bindings/c/libcinnabar.so")


def test_the_library_shows_what_the_header_names_and_no_more(header, source, library):
    named = sorted(re.findall(r"\b(cnb_\w+)\(", header))
    assert sorted(re.findall(r"cnb_\w+", (source / "bindings/c/cinnabar.map").read_text())) == named
    shown = subprocess.check_output(["nm", "-Dj", "--defined-only", library._name], text=True)
    added = {"cnb_stream_append_batch": 2} | {f"cnb_{name}": 4 for name in ADDED_IN_4}
    added |= {f"cnb_{name}": 5 for name in ADDED_IN_5}
    added |= {f"cnb_{name}": 6 for name in ADDED_IN_6}
    added |= {f"cnb_{name}": 7 for name in ADDED_IN_7}
    added |= {f"cnb_{name}": 8 for name in ADDED_IN_8}
    added |= {f"cnb_{name}": 9 for name in ADDED_IN_9}
    added |= {f"cnb_{name}": 10 for name in ADDED_IN_10}
    added |= {f"cnb_{name}": 12 for name in ADDED_IN_12}
    added |= {f"cnb_raft_{name}": 13 for name in ADDED_IN_13}
    added |= {"cnb_question_is_early": 15, "cnb_log_metrics": 16, "cnb_raft_metrics": 16}
    added |= {f"cnb_kv_{name}": 17 for name in ADDED_IN_17}
    added |= {f"cnb_{name}": 17
              for name in ("attempt_finish", "run_transaction_async", "state_look_up_async")}
    added |= {f"cnb_{name}": 19 for name in ("backup_node_with", "backup_pool_with", "node_doom",
                                             "transaction_abort_async", "work_note_write")}
    assert set(shown.split()) == {*(f"CINNABAR_{version}" for version in (1, *added.values())),
                                  *(f"{name}@@CINNABAR_{added.get(name, 1)}" for name in named)}


def test_each_error_of_the_engine_has_its_constant(header, source, library):
    library.cnb_error_name.restype = ctypes.c_char_p
    codes = {name.lower(): int(code) for name, code in re.findall(r"CNB_E_(\w+) = (-\d+)", header)}
    engine = (source / "engine/include/cinnabar/result.hpp").read_text()
    assert {*re.findall(r"(\w+) = \d+,", engine), "closed", "busy", "no_memory"} == set(codes)
    for name, code in [*codes.items(), ("unknown", 0), ("unknown", -2**31)]:
        assert library.cnb_error_name(code).decode() == name


@pytest.mark.parametrize("handle, said", [(0, b"is NULL"), (12345 << 24 | 1, b"is closed"),
                                          (-1, b"is closed")])
def test_each_function_refuses_what_is_no_handle(header, library, handle, said):
    library.cnb_error_message.restype = ctypes.c_char_p
    functions = re.findall(r"^int32_t (cnb_\w+)\(cnb_(\w+)\* (.*?);", header, re.M | re.S)
    assert len(functions) > 45
    for name, kind, parameters in functions:
        others = [ctypes.create_string_buffer(8) if re.search(r"\*\*|char\*", one) else None
                  for one in parameters.split(",")[1:] if "cnb_tid tid" not in one]
        assert library[name](ctypes.c_void_p(handle), *others, *[None] * 9) < 0, name
        noun = kind.removeprefix("kv_").replace("_", " ").encode()
        assert library.cnb_error_message() == b"the %s %s" % (noun, said), name


def test_the_library_for_nodes_adds_its_own_header(source, build, library):
    def shown(file):
        names = subprocess.check_output(["nm", "-Dj", "--defined-only", file], text=True).split()
        return {name for name in names if "@" in name}

    nodes = build / "bindings/c/libcinnabar_rpc.so"
    if not nodes.exists():
        pytest.skip("the calls between nodes were not built")
    text = re.sub("//.*", "", (source / "bindings/c/include/cinnabar_rpc.h").read_text())
    has_postgres = (build / "bindings/postgres/libcinnabar_postgres.a").exists()
    later = {"cnb_call_wait_async": 2} | {f"cnb_{name}": 3 for name in ADDED_IN_RPC_3}
    later |= {"cnb_rpc_get_descriptor": 4, "cnb_rpc_run_round": 4, "cnb_request_within": 4}
    later |= {"cnb_rpc_stop_leading": 5}
    added = {f"{name}@@CINNABAR_RPC_{later.get(name, 1)}"
             for name in re.findall(r"\b(cnb_\w+)\(", text)
             if has_postgres or "postgres" not in name}
    assert shown(nodes) == shown(library._name) | added
    assert not re.search("grpc|libpq|libssl", subprocess.check_output(["ldd", library._name],
                                                                      text=True))
    assert "grpc" not in subprocess.check_output(["ldd", nodes], text=True)
    both = f"""if True:
        import ctypes
        ctypes.CDLL({str(library._name)!r}, ctypes.RTLD_GLOBAL)
        node = ctypes.byref(ctypes.c_void_p())
        print(ctypes.CDLL({str(nodes)!r}).cnb_rpc_open(None, None, None, node))"""
    assert subprocess.check_output([sys.executable, "-c", both]) == b"-310021\n"
