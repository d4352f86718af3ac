"""Every #include of the engine names a room or a library that the table of rooms allows, and no
public header names a library that its users need not have. The bindings and the command line use
the product through its public headers.

Usage: includes.py ENGINE FOLDER=FOLDER_BELOW,...=EXTERNAL,... ...
"""
import pathlib
import re
import sys

# Headers of external libraries, by the CMake target that the table must give a room.
LIBRARY_OF = (
    (re.compile(r"libpmem\.h$"), "PkgConfig::PMEM"),
    (re.compile(r"libpmemobj(\.h$|/|\+\+/)"), "PkgConfig::PMEMOBJ"),
    (re.compile(r"(grpc|grpcpp|google|openssl)/"), "PkgConfig::GRPC"),
    (re.compile(r"seccomp\.h$"), "PkgConfig::SECCOMP"),
    (re.compile(r"prometheus/"), "PkgConfig::PROMETHEUS"),
    (re.compile(r"(zstd|xxhash)"), "PkgConfig::CINNABAR_BACKUP"),
)
WITH_GRPC = re.compile(r"grpc(pp)?/|ipc/grpc/|(ipc/include/)?cinnabar/grpc\.hpp|.*\.grpc\.pb")
# The state machines have no threads, clocks or sockets.
PURE = ("commit/", "ipc/core/", "locks/edge_chaser", "locks/lock_probe", "locks/wait_die",
        "base/backoff", "ipc/link/reading", "ipc/link/write_policy")
IMPURE = re.compile(r"(thread|mutex|shared_mutex|condition_variable|atomic|unistd\.h)$"
                    r"|sys/|os/|seam/|ipc/(link/|session/|tls/)")
# The session core sees only this header of the node, so that other edits do not rebuild it.
TRANSPORT_TYPES = "node/transport_types.hpp"
# What the folders beside the engine may include of it, in addition to the public headers. The
# command line is also the front end of the crash tester and of the simulations.
ROOMS_OF_USER = {
    "bindings": ("base/", "os/"),
    "tools/cli": ("base/", "os/", "crashkit/", "verify/"),
}
# A file or folder, a private header that it includes, and the reason.
EXCEPTIONS = (
    ("bindings/c/grpc_loader.cpp", "ipc/grpc_module.hpp", "it loads the module that has gRPC"),
    ("bindings/c/node.cpp", "node/operator/metric_families.hpp", "only C has metrics as text"),
    ("bindings/c/locking_calls.hpp", "node/manager.hpp", "it posts a completion to the node"),
    ("bindings/python/native/rpc.cpp", "locks/blocked_workers.hpp", "it sees Python's queues"),
    ("tools/cli/atomic/folder_copy.hpp", "services/files/inode.hpp", "it copies metadata"),
    ("tools/cli/cinnabar/output.cpp", "pool/pmemobj/probe.hpp", "it warns of volatile memory"),
    ("tools/cli/cinnabar/raft_output.cpp", "raft/items.hpp", "`dump` decodes Raft's records"),
    ("tools/cli/cinnabar/verb_create.cpp", "pool/", "it reads the size of a DAX device"),
    ("tools/cli/node/config.cpp", "ipc/session/address.hpp", "it tells which addresses need gRPC"),
    ("tools/cli/node/health_server.cpp", "ipc/session/address.hpp", "it parses HOST:PORT"),
    ("tools/cli/node/without_grpc.cpp", "ipc/grpc/operator.hpp", "it refuses that call"),
    ("tools/cli/node/verb_kv.cpp", "services/key_value/stored/", "it reads a store's log"),
    ("tools/cli/node/verb_txn.cpp", "ipc/", "operators' calls have no public client"),
    ("tools/cli/node/verb_txn.cpp", "node/opening.hpp", "it opens a node without its services"),
    ("tools/cli/node/verb_txn.cpp", "pool/file/pool_lock.hpp", "it reports a held pool"),
    ("tools/cli/simulate/", "commit/mutant.hpp", "`--break` names a mutant"),
)
INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]', re.MULTILINE)
HIDDEN = re.compile(r"\w*(libpmem|pmemobj|pmem_|pmem::|grpc)\w*", re.IGNORECASE)
COMMENT_OR_STRING = re.compile(r'//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\\n])*"', re.DOTALL)


def line_of(text, position):
    return text.count("\n", 0, position) + 1


def without_comments(text):
    """Comments and strings blanked, #include lines kept, line numbers unchanged."""
    def blank(match):
        start = text.rfind("\n", 0, match.start()) + 1
        if match.group().startswith('"') and text[start:].lstrip().startswith("#"):
            return match.group()
        return re.sub(r"[^\n]", " ", match.group())
    return COMMENT_OR_STRING.sub(blank, text)


def room_of(path, rooms):
    """The innermost room that contains a path, which is relative to the engine."""
    return max((room for room in rooms if path.startswith(room + "/")), key=len,
               default=path.rpartition("/")[0])


def check_room(engine, room, below, external, rooms):
    for path in sorted((engine / room).rglob("*.[ch]pp")):
        if room_of(str(path.relative_to(engine)), rooms) != room:
            continue
        text = without_comments(path.read_text())
        for match in INCLUDE.finditer(text):
            quoted, name = match.group(1) == '"', match.group(2)
            folder = room_of(name, rooms)
            problem = None
            if quoted and (not folder or folder not in (room, *below, "cinnabar")):
                problem = f'"{name}" is not of this room, a room below, or public'
            if WITH_GRPC.match(name) and not WITH_GRPC.match(str(path.relative_to(engine))):
                problem = f"only ipc/grpc may include {name}"
            if IMPURE.match(name) and str(path.relative_to(engine)).startswith(PURE):
                problem = f"a state machine may not include {name}"
            if (name.startswith("node/") and name != TRANSPORT_TYPES
                    and str(path.relative_to(engine)).startswith(("ipc/core/", TRANSPORT_TYPES))):
                problem = f"{name} is private to the node; use {TRANSPORT_TYPES}"
            for pattern, target in LIBRARY_OF:
                if pattern.match(name) and target not in external:
                    problem = f"<{name}> needs {target}, which the table does not give to {room}"
            if problem:
                yield f"{path}:{line_of(text, match.start())}: {problem}"


def check_public(engine):
    for path in sorted((engine / "include").rglob("*")):
        if path.is_dir():
            continue
        text = without_comments(path.read_text())
        for match in HIDDEN.finditer(text):
            yield f"{path}:{line_of(text, match.start())}: a public header names {match.group()}"
        for match in INCLUDE.finditer(text):
            if match.group(1) == '"' and not match.group(2).startswith("cinnabar/"):
                yield f"{path}:{line_of(text, match.start())}: includes {match.group(2)}"


def check_users(engine):
    root = engine.parent
    unused = set(EXCEPTIONS)
    for user, rooms in ROOMS_OF_USER.items():
        sources = (path for path in (root / user).rglob("*")
                   if path.suffix in (".c", ".h", ".cpp", ".hpp"))
        for path in sorted(sources):
            text = without_comments(path.read_text())
            for match in INCLUDE.finditer(text):
                name = match.group(2)
                if name.startswith(rooms) or not (engine / name).is_file():
                    continue
                reasons = {entry for entry in EXCEPTIONS
                           if str(path.relative_to(root)).startswith(entry[0])
                           and name.startswith(entry[1])}
                unused -= reasons
                if not reasons:
                    yield f"{path}:{line_of(text, match.start())}: {name} is private to the engine"
    for user, header, _ in sorted(unused):
        yield f"{user} no longer includes {header}: remove the exception"


def main():
    engine = pathlib.Path(sys.argv[1])
    rooms = [word.split("=") for word in sys.argv[2:]]
    problems = [*check_public(engine), *check_users(engine)]
    for room, below, external in rooms:
        problems += check_room(engine, room, below.split(","), external.split(","),
                               [one[0] for one in rooms])
    named = [engine / room for room, _, _ in rooms] + [engine / "include"]
    for path in sorted(engine.rglob("*.[ch]pp")):
        if not any(folder in path.parents for folder in named):
            problems.append(f"{path}: in a folder that the table does not name")
    print(*problems, sep="\n")
    print(f"{len(problems)} violations of the table of rooms")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
