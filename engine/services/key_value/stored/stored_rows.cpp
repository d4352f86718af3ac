#include "services/key_value/stored/stored_rows.hpp"

#include <sys/statvfs.h>

#include <algorithm>
#include <utility>

#include "node/log/recovery.hpp"
#include "os/file.hpp"
#include "services/key_value/row_record.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar::services {

namespace {

using Name = std::optional<std::string>;

// Builds the rows of one participant. It stops at the first record that a store would refuse.
class RowLoader {
  public:
    explicit RowLoader(node::ReadOnlyReplay& replay)
        : replay_(replay), stored_{replay.participant.name} {}

    Result<StoredRows> load() {
        if (auto done = load_checkpoint(); !done) return fail(std::move(done.error()));
        while (!is_refused_) {
            const auto written = replay_.next();
            if (!written) return fail(written.error());
            if (!*written) break;
            load_record(**written);
        }
        if (is_refused_ && stored_.kind == ParticipantKind::store)
            return fail(Errc::unsupported_version,
                        "store '" + stored_.name +
                            "' has records that this release cannot read: use the release that "
                            "wrote them");
        if (is_refused_) stored_.kind = ParticipantKind::other;
        return std::move(stored_);
    }

  private:
    Result<void> load_checkpoint() {
        if (!replay_.checkpoint.state_bytes()) return {};
        stored_.kind = ParticipantKind::other;  // A store's checkpoint has at least a marker.
        std::string buffer;
        while (!is_refused_) {
            const Result<Bytes> piece = replay_.checkpoint.next_piece();
            if (!piece) return fail(piece.error());
            if (piece->empty()) break;
            buffer += as_text(*piece);
            std::string_view rest = buffer;
            while (const auto entry = is_refused_ ? std::nullopt : take_string(rest))
                load_entry(*entry);
            buffer.erase(0, buffer.size() - rest.size());
            is_refused_ |= !has_magic_ && buffer.size() > kStateMagic.size();
        }
        is_refused_ |= !has_magic_ || !buffer.empty();
        return {};
    }

    void load_entry(std::string_view entry) {
        if (!std::exchange(has_magic_, true)) {
            is_refused_ = entry != kStateMagic;
            return;
        }
        const auto fields = parse_fields(entry);
        is_refused_ = !fields || !is_row_record(*fields);
        if (is_refused_) return;
        stored_.kind = ParticipantKind::store;
        apply(*fields);
    }

    void load_record(const Written& written) {
        auto record = parse_record(as_text(written.payload));
        if (written.kind != kStateRecord || !record || !is_row_record(record->fields)) {
            is_refused_ = written.outcome != Outcome::aborted;
            if (stored_.kind != ParticipantKind::store) stored_.kind = ParticipantKind::other;
            return;
        }
        stored_.kind = ParticipantKind::store;
        if (written.outcome == Outcome::committed) apply(record->fields);
        if (written.outcome != Outcome::undecided) return;
        std::vector<KeyRange>& locked = stored_.in_doubt[written.tid];
        for (Lock& lock : record->locks) locked.push_back(std::move(lock.keys));
    }

    void apply(const Fields& record) {
        if (const auto value = value_in(record))
            stored_.tree->put(key_in(record), *value);
        else if (!is_marker(record))
            stored_.tree->erase(key_in(record));
    }

    node::ReadOnlyReplay& replay_;
    StoredRows stored_;
    bool has_magic_ = false;
    bool is_refused_ = false;
};

std::vector<Lsn> low_water_marks(const Log& log) {
    std::vector<Lsn> marks;
    for (const ServiceInfo& row : log.services()) marks.push_back(row.low_water);
    return marks;
}

// A writer that was killed may have left its last commit in the page cache alone.
Result<void> make_durable(const std::filesystem::path& path) {
    const auto file = os::File::open(path);
    if (!file) return fail(file.error());
    Result<void> synced = file->sync();
    // A read-only file system may have no way to sync.
    struct statvfs mount = {};
    if (synced || (::fstatvfs(file->descriptor(), &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0))
        return {};
    synced.error().message += ", so the pool's last commits may not be durable";
    return synced;
}

Result<std::vector<StoredRows>> read_beside_writer(Log log, const std::filesystem::path& path,
                                                   const Name& name) {
    const auto id = node::node_of(log);
    if (!id)
        return fail(Errc::not_found,
                    "no node has ever opened '" + path.native() + "': it holds no stores");
    if (!log.report().has_writer && log.medium().domain == Domain::page)
        if (auto done = make_durable(path); !done) return fail(std::move(done.error()));
    auto pool = node::NodePool::inspect(std::move(log), *id);
    if (!pool) return fail(std::move(pool.error()));
    // A failed attempt ends just after a checkpoint, so the next one has the least to read.
    for (int attempt = 0; attempt < kReadAttemptsMax; ++attempt) {
        const std::vector<Lsn> marks = low_water_marks(pool->log());
        auto read = read_participants(*pool, name);
        if (read ||
            (read.error().code != Errc::below_low_water && marks == low_water_marks(pool->log())))
            return read;
    }
    return fail(Errc::below_low_water,
                "the writer of '" + path.native() + "' released the log while it was being read, " +
                    std::to_string(kReadAttemptsMax) +
                    " times in a row: try again, read a copy or a restored backup, or enlarge the "
                    "pool so that checkpoints are rarer");
}

std::string names_of(const std::vector<StoredRows>& participants) {
    std::string names;
    for (const StoredRows& one : participants)
        names += (names.empty() ? "'" : ", '") + one.name + "'";
    return names;
}

}  // namespace

Result<std::vector<StoredRows>> read_participants(node::NodePool& pool, const Name& name) {
    std::vector<ServiceInfo> rows = pool.participant_rows();
    if (name) std::erase_if(rows, [&](const ServiceInfo& row) { return row.name != *name; });
    std::ranges::sort(rows, {}, &ServiceInfo::name);
    std::vector<StoredRows> all;
    const auto load = [&](node::ReadOnlyReplay& replay) {
        return RowLoader(replay).load().map([&](StoredRows one) { all.push_back(std::move(one)); });
    };
    return node::replay_read_only(pool, rows, load).map([&] { return std::move(all); });
}

Result<StoredRows> choose_store(std::vector<StoredRows> participants, const Name& name) {
    const auto has = [&](ParticipantKind kind) {
        return std::ranges::find(participants, kind, &StoredRows::kind) != participants.end();
    };
    if (name && has(ParticipantKind::other))
        return fail(Errc::unsupported_version,
                    "participant '" + *name +
                        "' is not a key-value store, or a newer release has written it: cinnabar "
                        "kv list shows the stores");
    const ParticipantKind wanted =
        has(ParticipantKind::store) ? ParticipantKind::store : ParticipantKind::without_records;
    std::erase_if(participants, [&](const StoredRows& one) { return one.kind != wanted; });
    if (participants.size() == 1) return std::move(participants.front());
    if (!participants.empty())
        return fail(Errc::invalid_argument, "the pool has several stores: choose one of " +
                                                names_of(participants) + " with --store");
    return fail(Errc::not_found,
                name ? "the pool has no store '" + *name + "': cinnabar kv list shows its stores"
                     : "the pool has no key-value store");
}

Result<std::vector<StoredRows>> read_stores(Log log, const std::filesystem::path& path) {
    return read_beside_writer(std::move(log), path, {});
}

Result<StoredRows> read_store(Log log, const std::filesystem::path& path, const Name& name) {
    return read_beside_writer(std::move(log), path, name).and_then([&](auto&& participants) {
        return choose_store(std::forward<decltype(participants)>(participants), name);
    });
}

}  // namespace cinnabar::services
