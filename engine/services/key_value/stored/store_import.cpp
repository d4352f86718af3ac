#include "services/key_value/stored/store_import.hpp"

#include <algorithm>
#include <atomic>
#include <utility>

#include "cinnabar/key_value_store.hpp"
#include "format/node_names.hpp"
#include "node/opening.hpp"
#include "services/key_value/row_record.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar::services {

namespace {

// Takes the place of the store in the node, only to write its checkpoint.
class CheckpointAuthor final : public Service {
  public:
    explicit CheckpointAuthor(const StoredRows& store)
        : Service(store.name, ServiceClass::two_phase, Keeps::records), store_(store) {}

    // The transactions in doubt are listed as open, so their records outlast the checkpoint.
    Result<CheckpointWriter> write_rows() {
        constexpr size_t kPieceBytes = 128 << 10;
        std::vector<Tid> open;
        open.reserve(store_.in_doubt.size());
        for (const auto& [tid, locks] : store_.in_doubt) open.push_back(tid);
        auto writer = begin_checkpoint(open);
        if (!writer) return writer;
        ByteBuffer entries;
        put_string(entries, kStateMagic);
        put_entry(entries, {std::string(kRowTag)});
        const KeyRange all = KeyRange::all();
        for (TreeCursor cursor(store_.tree->root(), all, false);; cursor.advance()) {
            const Row* const row = cursor.row();
            if (row == nullptr || entries.size() >= kPieceBytes) {
                if (auto done = writer->write(as_bytes(entries)); !done) return fail(done.error());
                entries.clear();
            }
            if (row == nullptr) return writer;
            put_entry(entries, row_record(row->key(), row->value()));
        }
    }

  private:
    // The node releases an older checkpoint only if the participant has read all its records.
    Result<void> recover(Replay& replay) override {
        for (;;)
            if (const auto next = replay.next(); !next || !*next) return next.map([](auto&&) {});
    }
    void end(const Tid& /*tid*/, Ending /*how*/) override {}

    const StoredRows& store_;
};

Result<void> check_limit(const std::string& what, size_t bytes, size_t limit) {
    if (bytes <= limit) return {};
    return fail(Errc::record_too_large, "the " + what + " has " + std::to_string(bytes) +
                                            " bytes: shorten it to at most " + size_text(limit));
}

// Returns nothing if the named store is missing. An import does not guess whether a participant
// without records is the store, because a checkpoint would keep any other class from opening.
Result<std::optional<StoredRows>> find_target(std::vector<StoredRows> participants,
                                              const std::optional<std::string>& name) {
    if (name && participants.empty()) return std::nullopt;
    const auto count = [&](ParticipantKind kind) {
        return std::ranges::count(participants, kind, &StoredRows::kind);
    };
    if (!name &&
        (count(ParticipantKind::store) == 0 || count(ParticipantKind::without_records) > 0))
        return fail(Errc::invalid_argument,
                    "name the store with --store; it is created if the pool does not have it");
    return choose_store(std::move(participants), name);
}

// An estimate of the space that a checkpoint takes, with its tags, lengths and frames.
uint64_t checkpoint_bytes(const SnapshotTree& tree) {
    constexpr uint64_t kBytesBesideRow = 12;
    const uint64_t bytes = tree.bytes() + tree.rows() * kBytesBesideRow;
    return bytes + bytes / 16;
}

// Three segments are reserved, and the two streams each leave up to two partly unused.
constexpr uint64_t kSpareSegments = 7;

}  // namespace

Result<StoreImport> StoreImport::begin(Log log, ImportOptions options) {
    const std::optional<NodeId> owner = node::node_of(log);
    const NodeId id = options.node.value_or(owner.value_or(NodeOptions().id));
    if (owner && id != *owner)
        return fail(Errc::invalid_argument, "the pool belongs to node " + text_of(*owner) +
                                                ", not to node " + text_of(id) +
                                                ": leave out --node-id");
    Result<std::vector<StoredRows>> participants;
    if (owner) {
        auto pool = node::NodePool::inspect(std::move(log), id);
        if (!pool) return fail(std::move(pool.error()));
        participants = read_participants(*pool, options.store);
        log = std::move(pool->log());
    }
    if (!participants) return fail(std::move(participants.error()));
    auto store = find_target(std::move(*participants), options.store);
    if (!store) return fail(std::move(store.error()));
    return StoreImport(std::move(log), std::move(options), id, std::move(*store));
}

StoreImport::StoreImport(Log log, ImportOptions options, NodeId node,
                         std::optional<StoredRows> store)
    : log_(std::move(log)),
      options_(std::move(options)),
      node_(node),
      creates_store_(!store),
      store_(store ? std::move(*store) : StoredRows{options_.store.value_or("")}) {
    std::multimap<std::string_view, LockedUpTo> locks;
    for (const auto& [tid, ranges] : store_.in_doubt)
        for (const KeyRange& keys : ranges) locks.emplace(keys.begin, LockedUpTo{keys.end, tid});
    const LockedUpTo* furthest = nullptr;
    for (const auto& [begin, lock] : locks) {
        if (furthest == nullptr || !lock.end || (furthest->end && *lock.end > *furthest->end))
            furthest = &lock;
        locked_[std::string(begin)] = *furthest;
    }
}

Result<void> StoreImport::put(std::string_view key, std::string_view value) {
    if (auto fits = check_limit("key", key.size(), KeyValueStore::kKeyBytesMax); !fits) return fits;
    if (auto fits = check_limit("value", value.size(), KeyValueStore::kValueBytesMax); !fits)
        return fits;
    if (const auto after = locked_.upper_bound(key); after != locked_.begin())
        if (const LockedUpTo& lock = std::prev(after)->second; !lock.end || key < *lock.end)
            return fail(Errc::undecided,
                        "transaction " + text_of(lock.tid) +
                            " is in doubt and has locked the key: let the program learn its "
                            "outcome, or see cinnabar txn explain " +
                            text_of(lock.tid) + " --pool " + options_.path);
    store_.tree->put(key, value);
    return {};
}

// The program must be able to write any participant's next checkpoint beside the present ones.
// Whether the log leaves room for this one shows when it is written, but a new store would then
// remain, and hold the log back.
Result<void> StoreImport::check_space() {
    const uint64_t own = checkpoint_bytes(*store_.tree);
    std::string own_stream(format::kCheckpointStreamPrefix);
    const std::vector<ServiceInfo> rows = log_.services();
    for (const ServiceInfo& row : rows)
        if (row.name == store_.name) own_stream += std::to_string(row.service.value);
    uint64_t all = own, largest = own;
    for (const ServiceInfo& row : rows) {
        if (!row.stream.starts_with(format::kCheckpointStreamPrefix) || row.stream == own_stream)
            continue;
        const auto stream = log_.stream(row.stream);
        if (!stream) return fail(stream.error());
        const uint64_t bytes = stream->durable().value - stream->low_water().value;
        all += bytes;
        largest = std::max(largest, bytes);
    }
    const uint64_t segment = log_.segment_bytes();
    const uint64_t growth = std::max(log_.max_pool_bytes(), log_.pool_bytes()) - log_.pool_bytes();
    const uint64_t capacity = log_.segments_total() * segment + growth;
    const uint64_t free = log_.segments_free() * segment + growth;
    const uint64_t spare = own < segment / 4 ? 0 : kSpareSegments * segment;
    const uint64_t needed = all + largest + spare + capacity / format::kPoolPartBesideCheckpoint;
    if (needed > capacity || (creates_store_ && own + spare > free))
        return fail(too_small(log_.pool_bytes(), segment, largest));
    return {};
}

Error StoreImport::too_small(uint64_t pool_bytes, uint64_t segment_bytes, uint64_t largest) const {
    const uint64_t mib =
        ((pool_bytes + 3 * largest + 2 * kSpareSegments * segment_bytes) >> 20) + 1;
    return fail(Errc::full, "a pool of " + size_text(pool_bytes) + " has too little room for " +
                                std::to_string(store_.tree->bytes()) +
                                " bytes of rows, which must fit twice: run cinnabar grow " +
                                options_.path + " --size " + std::to_string(mib) +
                                "M and import again" + kNothingImported)
        .value();
}

Result<void> StoreImport::commit() {
    if (auto fits = check_space(); !fits) return fits;
    const Error no_room =
        too_small(log_.pool_bytes(), log_.segment_bytes(), checkpoint_bytes(*store_.tree));
    CheckpointAuthor author(store_);
    std::atomic<bool> is_closing = false, has_failed_to_close = false;
    const auto on_alarm = [&](const std::string& text) {
        options_.say(text);
        if (is_closing) has_failed_to_close = true;
    };
    auto manager = node::open_manager(std::move(log_), {.id = node_,
                                                        .restored = options_.restored,
                                                        .services = {&author},
                                                        .on_alarm = on_alarm,
                                                        .on_notice = options_.say});
    if (!manager) return fail(manager.error().code, manager.error().message + kNothingImported);

    bool may_have_finished = false;
    Result<void> done = author.write_rows().and_then([&](CheckpointWriter writer) {
        may_have_finished = true;
        return writer.finish();
    });
    is_closing = true;
    manager->reset();
    if (done && has_failed_to_close) done = fail(Errc::io, "the pool could not be closed");
    if (done) return done;
    if (done.error().code == Errc::full)
        done = fail(no_room);
    else if (may_have_finished)
        done.error().message += "; the store has all of the rows or none, so import them again";
    else
        done.error().message += kNothingImported;
    if (creates_store_)
        done.error().message +=
            "; if you give up, remove the new store with cinnabar txn forget --pool " +
            options_.path + " --service " + store_.name;
    return done;
}

}  // namespace cinnabar::services
