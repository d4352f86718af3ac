#include "storage.hpp"

#include <array>

namespace cinnabar::libraft {

namespace {

// libraft frees a batch when it has dropped all of its entries.
constexpr uint64_t kBatchBytes = uint64_t{256} << 10;

// libraft's own store aligns the data of entries so, and programs rely on that.
size_t aligned(size_t bytes) {
    return (bytes + 7) / 8 * 8;
}

tl::unexpected<Error> lost_pool(const std::filesystem::path& pool) {
    return fail(Errc::not_found,
                "the member has lost its pool, and with it its votes: remove it from the cluster, "
                "and add it with a new id and an empty folder; the pool was expected at " +
                    quoted(pool));
}

// Returns the default value if the key has none.
template <class Value>
Result<Value> get_value(const RaftLog& log, std::string_view key,
                        std::optional<Value> (*decode)(std::string_view)) {
    const auto bytes = log.get(kGroup, key);
    if (!bytes) return fail(bytes.error());
    if (!*bytes) return Value();
    if (std::optional<Value> value = decode(**bytes)) return std::move(*value);
    return fail(Errc::corrupt, "the value '" + std::string(key) + "' in the pool is malformed");
}

}  // namespace

// The pool gets its format before the folder gets its marker, so a crash between the two is
// harmless, and a marker without such a pool proves a loss.
Result<Storage> Storage::open(Settings settings, raft_id member) {
    const Result<bool> is_marked = settings.folder.is_marked(member);
    if (!is_marked) return fail(is_marked.error());
    settings.options.must_exist = *is_marked;
    settings.options.member = "libraft " + std::to_string(member);
    Result<RaftLog> log = RaftLog::open(settings.pool, settings.options);
    if (!log && *is_marked && log.error().code == Errc::not_found) return lost_pool(settings.pool);
    if (!log) return fail(std::move(log.error()));

    Storage storage(std::move(settings.folder), std::move(*log));
    return storage.check_format(*is_marked, settings.pool)
        .and_then([&] { return *is_marked ? Result<void>() : storage.folder_.mark(member); })
        .and_then([&] { return get_value(storage.log_, kVoteKey, decode_vote); })
        .map([&](const Vote& vote) {
            storage.vote_ = vote;
            return std::move(storage);
        });
}

Result<void> Storage::check_format(bool is_folder_marked, const std::filesystem::path& pool) {
    const auto version = log_.get(kGroup, kFormatKey);
    if (!version) return fail(version.error());
    if (*version == kFormatVersion) return {};
    if (*version)
        return fail(Errc::unsupported_version,
                    "a later version of cinnabar has written the libraft state in " + quoted(pool));
    const auto groups = log_.groups();
    if (!groups) return fail(groups.error());
    if (!groups->empty())
        return fail(Errc::invalid_argument,
                    "the pool holds the log of another Raft library: " + quoted(pool));
    if (is_folder_marked) return lost_pool(pool);
    return log_.write(std::array{RaftChange::put(kGroup, kFormatKey, kFormatVersion)});
}

Result<Loaded> Storage::load() const {
    const Result<RaftGroup> group = log_.group(kGroup);
    if (!group) return fail(group.error());
    Loaded loaded;
    loaded.first_index = group->first_index;
    loaded.count = group->last_index + 1 - group->first_index;
    if (auto done = load_snapshot(loaded); !done) return fail(std::move(done.error()));
    const SnapshotInfo& snapshot = loaded.stored_snapshot.info;
    if (group->first_index > snapshot.index + 1 || group->last_index < snapshot.index)
        return fail(Errc::corrupt, "the entries " + std::to_string(group->first_index) + " to " +
                                       std::to_string(group->last_index) +
                                       " do not continue the snapshot at index " +
                                       std::to_string(snapshot.index));
    if (auto done = load_entries(loaded); !done) return fail(std::move(done.error()));
    folder_.remove_snapshots_except(snapshot.file_number);
    return loaded;
}

Result<void> Storage::load_snapshot(Loaded& loaded) const {
    const Result<SnapshotInfo> info = get_value(log_, kSnapshotKey, decode_snapshot);
    if (!info) return fail(info.error());
    if (info->index == 0) return {};
    return folder_.open_snapshot(*info)
        .and_then([&](StoredSnapshot stored) {
            loaded.stored_snapshot = std::move(stored);
            return read_snapshot(loaded.stored_snapshot);
        })
        .map([&](RaftMemory<raft_snapshot> snapshot) { loaded.snapshot = std::move(snapshot); });
}

Result<void> Storage::load_entries(Loaded& loaded) const {
    if (loaded.count == 0) return {};
    loaded.entries = allocate<raft_entry>(loaded.count);
    raft_entry* next = loaded.entries.get();
    const uint64_t end = loaded.first_index + loaded.count;
    for (uint64_t index = loaded.first_index; index < end;) {
        const auto entries = log_.entries(kGroup, index, end, kBatchBytes);
        if (!entries) return fail(entries.error());
        size_t bytes = 0;
        for (const RaftEntry& entry : *entries) bytes += aligned(entry.data.size());
        char* const batch = loaded.batches.emplace_back(allocate<char>(bytes)).get();
        char* data = batch;
        for (const RaftEntry& entry : *entries) {
            std::ranges::copy(entry.data, data);
            next->term = entry.term;
            next->type = static_cast<decltype(next->type)>(entry.type);
            next->buf = {data, entry.data.size()};
            next->batch = batch;
            ++next;
            data += aligned(entry.data.size());
        }
        index += entries->size();
    }
    return {};
}

Result<void> Storage::set_vote(const Vote& vote) {
    const std::string value = encode(vote);
    return log_.write(std::array{RaftChange::put(kGroup, kVoteKey, value)}).map([&] {
        vote_ = vote;
    });
}

Result<void> Storage::bootstrap(const raft_configuration& configuration) {
    if (vote_.term != 0)
        return fail(Errc::already_exists,
                    "the member already has the term " + std::to_string(vote_.term));
    return append_configuration(configuration, 1, 1, {.term = 1});
}

Result<void> Storage::recover(const raft_configuration& configuration) {
    const Result<RaftGroup> group = log_.group(kGroup);
    if (!group) return fail(group.error());
    if (group->last_index == 0)
        return fail(Errc::invalid_argument, "the member has no state to recover: bootstrap it");
    return append_configuration(configuration, group->last_index + 1, group->last_term, vote_);
}

Result<void> Storage::append_configuration(const raft_configuration& configuration, uint64_t index,
                                           uint64_t term, const Vote& vote) {
    raft_buffer buffer = {};
    if (raft_configuration_encode(&configuration, &buffer) != 0) throw std::bad_alloc();
    const RaftMemory<char> data(static_cast<char*>(buffer.base));
    const std::string value = encode(vote);
    const std::array batch = {
        RaftChange::put(kGroup, kVoteKey, value),
        RaftChange::append(kGroup, index, term, {data.get(), buffer.len}, RAFT_CHANGE)};
    return log_.write(batch).map([&] { vote_ = vote; });
}

// The log keeps a quarter of its segments free, and grows when about half of it is live.
bool Storage::is_quick(uint64_t bytes, const RaftGroup& group) const {
    constexpr uint64_t kQuickBytesMax = uint64_t{64} << 10;
    constexpr uint64_t kMarginSegments = 8;
    const Log& pool = log_.log();
    const uint64_t segment = pool.segment_bytes(), total = pool.segments_total();
    return pool.medium().domain != Domain::page && bytes <= std::min(kQuickBytesMax, segment / 4) &&
           pool.segments_free() > total / 4 &&
           2 * group.live_bytes / segment + kMarginSegments < total;
}

}  // namespace cinnabar::libraft
