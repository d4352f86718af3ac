#include "node/log/node_pool.hpp"

#include <sys/utsname.h>

#include <algorithm>
#include <bit>
#include <chrono>
#include <thread>

#include "cinnabar/node.hpp"
#include "log/log_core.hpp"
#include "node/log/records.hpp"

namespace cinnabar::node {

namespace {

bool is_manager_row(const ServiceInfo& row) {
    return row.stream == kStream && row.name.starts_with(kManagerRowPrefix);
}

// This exceeds every incarnation that can have begun since a copy of the pool was made, because no
// node starts more than once a second for long.
uint32_t seconds_since_1970() {
    const auto now = std::chrono::system_clock::now().time_since_epoch();
    return static_cast<uint32_t>(std::chrono::duration_cast<std::chrono::seconds>(now).count());
}

}  // namespace

std::optional<NodeId> node_of(const Log& log) {
    for (const ServiceInfo& row : log.services())
        if (is_manager_row(row)) return parse_node(row.name.substr(kManagerRowPrefix.size()));
    return {};
}

NodePool::NodePool(Log log, Stream stream, NodeId id)
    : log_(std::move(log)), stream_(std::move(stream)), life_{id, 0} {}

Result<NodePool> NodePool::claim(Log log, NodeId id, bool is_restored,
                                 std::optional<uint32_t> last_incarnation) {
    if (id.value == 0 || !id.has_log())
        return fail(Errc::invalid_argument,
                    "the id of a node with a log must be from 1 to 2^47 - 1");
    const auto streams = log.streams();
    const bool is_new = std::ranges::find(streams, kStream, &StreamInfo::name) == streams.end();
    auto stream =
        is_new ? log.add_stream(kStream, Writers::many, Reserve::yes) : log.stream(kStream);
    if (!stream) return fail(std::move(stream.error()));

    NodePool pool(std::move(log), std::move(*stream), id);
    if (auto done = pool.ensure_manager_row(); !done) return fail(std::move(done.error()));
    // The original may have gone on after the copy was made. Recovery refuses a gap until the
    // caller has said once that the pool is restored, so that is not said for the caller.
    const uint32_t in_original = LogCore::last_life_in_original(pool.log_, pool.manager_id_);
    if (!is_restored && in_original != 0 && (pool.restored() != 0 || !pool.has_gap()))
        pool.copied_after_ = in_original;
    if (is_restored || pool.copied_after_ != 0)
        if (auto done = pool.skip_incarnations(last_incarnation); !done)
            return fail(std::move(done.error()));
    const auto incarnation = pool.log_.new_life(pool.manager_id_);
    if (!incarnation) return fail(incarnation.error());
    pool.life_.incarnation = *incarnation;
    return pool;
}

Result<NodePool> NodePool::inspect(Log log, NodeId id) {
    // Under presumed abort, a commit record that is lost to corruption would read as an abort.
    if (!log.report().damage.empty())
        return fail(Errc::corrupt,
                    "the pool is corrupt, so outcome records may be lost: check and salvage it");
    auto stream = log.stream(kStream);
    if (!stream) return fail(std::move(stream.error()));
    NodePool pool(std::move(log), std::move(*stream), id);
    for (const ServiceInfo& row : pool.log_.services())
        if (is_manager_row(row)) pool.manager_id_ = row.service;
    return pool;
}

Result<void> NodePool::ensure_manager_row() {
    const std::string name = std::string(kManagerRowPrefix) + text_of(life_.node);
    for (const ServiceInfo& row : log_.services()) {
        if (!is_manager_row(row)) continue;
        if (row.name != name)
            return fail(Errc::invalid_argument, "the pool belongs to " + row.name + ", not to " +
                                                    name + ": open it with that id");
        manager_id_ = row.service;
    }
    if (manager_id_.value != 0) return {};
    return log_.add_service(kStream, name).map([&](ServiceId added) { manager_id_ = added; });
}

uint64_t NodePool::short_id() const {
    return std::bit_cast<std::array<uint64_t, 2>>(LogCore::pool_id_of(log_)).front();
}

uint64_t NodePool::file_id() const {
    const os::File file = LogCore::file_of(log_).value_or(os::File());
    std::string machine = os::boot_id();
    if (utsname host = {}; machine.empty() && ::uname(&host) == 0) machine = host.nodename;
    return short_id() ^ file.identity() ^ std::hash<std::string>()(machine);
}

bool NodePool::has_gap() const {
    auto reader = stream_.read();
    while (reader) {
        const auto next = reader->next_in_pieces();
        if (!next || !*next) return !next && next.error().code == Errc::gap;
    }
    return false;
}

// The pool may have been opened as restored a moment ago, so the clock gets a few seconds to pass
// that incarnation.
Result<void> NodePool::skip_incarnations(std::optional<uint32_t> last) {
    constexpr int kAttempts = 5;
    for (int attempt = 1;; ++attempt) {
        const uint32_t skip_to = last.value_or(seconds_since_1970());
        auto done = log_.skip_lives(manager_id_, skip_to);
        if (done || done.error().code != Errc::invalid_argument) return done;
        if (last || attempt == kAttempts)
            return fail(Errc::invalid_argument,
                        "the clock is earlier than the last incarnation of node " +
                            text_of(life_.node) + ": the clock reads " + std::to_string(skip_to) +
                            " seconds since 1970: correct the clock and open the node again");
        std::this_thread::sleep_for(std::chrono::seconds(1));
    }
}

ServiceInfo NodePool::row_of(ServiceId service) const {
    for (ServiceInfo& row : log_.services())
        if (row.service == service) return std::move(row);
    return {};
}

std::vector<ServiceInfo> NodePool::participant_rows() const {
    std::vector<ServiceInfo> rows = log_.services();
    std::erase_if(rows, [&](const ServiceInfo& row) {
        return row.stream != kStream || row.service == manager_id_;
    });
    return rows;
}

std::optional<ServiceId> NodePool::find_participant(const std::string& name) const {
    for (const ServiceInfo& row : participant_rows())
        if (row.name == name) return row.service;
    return {};
}

Result<ServiceId> NodePool::ensure_participant(const std::string& name) {
    if (const auto found = find_participant(name)) return *found;
    auto added = log_.add_service(kStream, name, HoldFrom::durable);
    const std::vector<ServiceInfo> rows = log_.services();
    const auto states = std::ranges::count_if(rows, [](const ServiceInfo& row) {
        return row.stream.starts_with(format::kCheckpointStreamPrefix);
    });
    if (!added && rows.size() == format::kServiceRows)
        added.error().message = "participant '" + name + "' cannot be added: the pool's " +
                                std::to_string(rows.size()) + " services are in use, " +
                                std::to_string(states) +
                                " of them for large checkpoints; remove a participant "
                                "(Node::remove_service), or give this one another pool";
    return added;
}

}  // namespace cinnabar::node

namespace cinnabar {

bool is_of_node(const Log& log, std::string_view stream) {
    return format::is_node_stream(stream) &&
           std::ranges::any_of(log.services(), node::is_manager_row);
}

}  // namespace cinnabar
