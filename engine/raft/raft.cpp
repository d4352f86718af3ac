#include "cinnabar/raft.hpp"

#include <unistd.h>

#include <utility>

#include "os/file.hpp"
#include "pool/mirror/pairing.hpp"
#include "raft/store.hpp"

namespace cinnabar {

namespace {

// Another process may create the pool at the same time.
Result<Log> open_or_create(const std::filesystem::path& path, const RaftOptions& options) {
    Result<Log> log = Log::open(path, options.open);
    if (log || log.error().code != Errc::not_found || options.open.read_only) return log;
    if (options.must_exist) return raft::missing(quoted(path) + " does not exist");
    auto mirror = pool::survivor_beside(path);
    if (!mirror)
        return fail(mirror.error().code,
                    quoted(path) +
                        " does not exist, and the search for a mirror with the member's "
                        "votes has failed: " +
                        mirror.error().message + "; remove the cause, or create the pool first");
    if (*mirror)
        return fail(Errc::not_found, quoted(path) + " does not exist, but its mirror " +
                                         quoted(**mirror) +
                                         " has the member's votes: run cinnabar check --repair on "
                                         "that, or delete it too if the member is replaced");
    const Result<void> made = Log::create(path, options.create);
    if (!made && made.error().code != Errc::already_exists) return fail(made.error());
    Result<Log> fresh = Log::open(path, options.open);
    // A pool that is too small would also be in the way of an attempt with other sizes.
    if (made && fresh && fresh->segments_total() < kRaftSegmentsMin) ::unlink(path.c_str());
    return fresh;
}

}  // namespace

RaftLog::RaftLog(std::unique_ptr<raft::Store> store) : store_(std::move(store)) {}
RaftLog::RaftLog(RaftLog&&) noexcept = default;
RaftLog& RaftLog::operator=(RaftLog&&) noexcept = default;
RaftLog::~RaftLog() = default;

// If recovery refuses a corrupt pool, a read-only replay finds the group and the index.
Result<RaftLog> RaftLog::open(const std::filesystem::path& path, const RaftOptions& options) {
    const auto open_store = [&](Log log) { return open(std::move(log), options); };
    Result<Log> log = open_or_create(path, options);
    if (log) return open_store(std::move(*log));
    if (log.error().code == Errc::corrupt) {
        const auto named = Log::open(path, {.read_only = true,
                                            .emulate = options.open.emulate,
                                            .modelled = {},
                                            .on_low_space = {}})
                               .and_then(open_store);
        if (!named && named.error().code == Errc::corrupt) return fail(named.error());
    }
    return fail(std::move(log.error()));
}

Result<RaftLog> RaftLog::open(Log log, const RaftOptions& options) {
    return raft::Store::open(std::move(log), options).map([](std::unique_ptr<raft::Store> store) {
        return RaftLog(std::move(store));
    });
}

bool RaftLog::is_in(const Log& log) {
    const std::vector<ServiceInfo> services = log.services();
    return services.size() == 1 && services[0].owns_pool && services[0].name == raft::kStreamName;
}

Result<void> RaftLog::write(std::span<const RaftChange> batch) {
    return store_->write(batch);
}

Result<void> RaftLog::write_async(std::span<const RaftChange> batch,
                                  std::function<void(Result<void>)> done) {
    return store_->write_async(batch, std::move(done));
}

Result<RaftGroup> RaftLog::group(uint64_t group) const {
    return store_->look_up(
        [&](const raft::Index& index) { return Result<RaftGroup>(index.summary(group)); });
}

Result<std::vector<RaftGroup>> RaftLog::groups() const {
    return store_->look_up(
        [](const raft::Index& index) { return Result<std::vector<RaftGroup>>(index.summaries()); });
}

Result<uint64_t> RaftLog::term(uint64_t group, uint64_t index) const {
    return store_->look_up([&](const raft::Index& all) -> Result<uint64_t> {
        const raft::Group& owner = all.group(group);
        if (index > owner.last_index())
            return raft::not_yet_there(group, index, owner.last_index());
        if (index + 1 < owner.first_index) return raft::compacted(group, index, owner.first_index);
        return owner.term(index);
    });
}

Result<std::vector<RaftEntry>> RaftLog::entries(uint64_t group, uint64_t begin, uint64_t end,
                                                uint64_t bytes_max) const {
    return store_->entries(group, begin, end, bytes_max);
}

Result<std::optional<std::string>> RaftLog::get(uint64_t group, std::string_view key) const {
    return store_->get(group, key);
}

const std::string& RaftLog::member() const {
    return store_->member();
}

const Log& RaftLog::log() const {
    return store_->log();
}

Counters RaftLog::counters() const {
    return store_->counters();
}

Result<void> RaftLog::close() {
    return store_->close();
}

}  // namespace cinnabar
