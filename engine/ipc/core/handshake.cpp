#include "ipc/core/handshake.hpp"

#include <algorithm>
#include <string>

#include "ipc/core/mutant.hpp"
#include "ipc/core/wire.hpp"

namespace cinnabar::ipc {

namespace {

// The versions of the protocol between nodes that this release speaks.
constexpr uint32_t kVersionMin = 1;
constexpr uint32_t kVersionMax = 1;

node::PoolRuns read_runs(const v1::Hello& hello) {
    node::PoolRuns runs = {};
    const int count = std::min(hello.runs_size(), static_cast<int>(runs.size()));
    for (int i = 0; i < count; ++i) {
        const Lsn end{i < hello.run_ends_size() ? hello.run_ends(i) : 0};
        runs[static_cast<size_t>(i)] = {hello.runs(i), end};
    }
    return runs;
}

}  // namespace

v1::Packet hello_of(const Peer& self, uint64_t session) {
    v1::Packet packet;
    v1::Hello& hello = *packet.mutable_hello();
    hello.set_version_min(kVersionMin);
    hello.set_version_max(kVersionMax);
    *hello.mutable_life() = encode(self.life);
    hello.set_can_coordinate(self.can_coordinate);
    hello.set_session(session);
    hello.set_salt(self.salt);
    hello.set_register_id(self.register_id);
    hello.set_knows_hand_over(self.knows_hand_over);
    hello.set_takes_over(self.takes_over);
    hello.set_takes_calls(self.takes_calls);
    hello.set_knows_lock_probes(self.knows_lock_probes);
    hello.set_knows_refusals(self.knows_refusals);
    hello.set_was_refused(self.was_refused);
    if (self.restored) hello.set_restored(*self.restored);
    hello.set_pool(self.pool);
    hello.set_file(self.file);
    for (const node::PoolRun& run : self.runs) {
        if (run.id == 0) break;
        hello.add_runs(run.id);
        hello.add_run_ends(run.end.value);
    }
    return packet;
}

Result<Peer> read_hello(const v1::Packet& packet) {
    const auto malformed = [](const std::string& why) { return fail(Errc::invalid_argument, why); };
    const v1::Hello& hello = packet.hello();
    if (packet.has_ucx()) return malformed("this port does not serve UCX: use tcp://, not ucx://");
    if (!packet.has_hello()) return malformed("a session must begin with a hello message");
    if ((hello.version_min() > kVersionMax || hello.version_max() < kVersionMin) &&
        !mutant(Mutant::version_not_checked))
        return malformed("incompatible protocol versions: one side supports " +
                         std::to_string(hello.version_min()) + " to " +
                         std::to_string(hello.version_max()) + ", the other " +
                         std::to_string(kVersionMin) + " to " + std::to_string(kVersionMax));
    const auto life = decode(hello.life());
    if (!life) return malformed("invalid node id");
    return Peer{.life = *life,
                .can_coordinate = hello.can_coordinate() && life->node.has_log(),
                .session = hello.session(),
                .salt = hello.salt(),
                .register_id = hello.register_id(),
                .knows_hand_over = hello.knows_hand_over(),
                .takes_over = hello.takes_over(),
                .takes_calls = hello.takes_calls(),
                .restored = hello.has_restored() ? std::optional(hello.restored()) : std::nullopt,
                .pool = hello.pool(),
                .file = hello.file(),
                .runs = read_runs(hello),
                .knows_lock_probes = hello.knows_lock_probes(),
                .knows_refusals = hello.knows_refusals(),
                .was_refused = hello.was_refused()};
}

}  // namespace cinnabar::ipc
