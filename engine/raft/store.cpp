#include "raft/store.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "log/log_core.hpp"
#include "log/write/writable_stream.hpp"
#include "raft/mutant.hpp"
#include "raft/replay.hpp"

namespace cinnabar::raft {

namespace {

Result<void> check_pool(const Log& log, const RaftOptions& options) {
    if (options.member.size() > kRaftMemberBytesMax)
        return fail(Errc::invalid_argument, "the name of a Raft member has at most " +
                                                std::to_string(kRaftMemberBytesMax) + " bytes");
    const auto foreign = [](const std::string& what) {
        return fail(Errc::invalid_argument,
                    "the pool has the " + what + ": give a Raft log a pool of its own");
    };
    for (const StreamInfo& stream : log.streams())
        if (stream.name != kStreamName || stream.writers != Writers::many)
            return foreign("stream '" + stream.name + "'");
    for (const ServiceInfo& service : log.services())
        if (service.name != kStreamName) return foreign("service '" + service.name + "'");
    if (options.must_exist && log.services().empty()) return missing("the pool is empty");
    if (log.segments_total() < kRaftSegmentsMin)
        return fail(Errc::invalid_argument,
                    "the pool has " + std::to_string(log.segments_total()) +
                        " segments, and a Raft log needs " + std::to_string(kRaftSegmentsMin) +
                        ": grow it (cinnabar grow), or create one with smaller segments");
    return {};
}

bool has_records(const Stream& stream) {
    const auto first = stream.read().and_then([](Reader reader) { return reader.wait({}); });
    return first.value_or(true);
}

// Recovery takes a corrupt last record for a torn write, unless its durability is recorded.
bool may_have_vote(std::span<const RaftChange> changes) {
    return std::ranges::count(changes, RaftChange::Kind::put, &RaftChange::kind) != 0;
}

// Reads items by their places. Those of one record share its verification.
class ItemSource {
  public:
    explicit ItemSource(const Stream& stream) : stream_(stream) {}

    // The item is valid until the next call. `wanted` names it in an error.
    Result<Item> read(const Place& place, const Item& wanted) {
        if (record_.empty() || lsn_ != place.lsn) {
            if (!reader_) reader_.emplace(stream_.read(place.lsn, Frontier::published));
            const Result<Record> record =
                reader_->and_then([&](Reader& reader) { return reader.at(place.lsn); });
            if (!record) return lost(text_of(wanted), record.error());
            record_ = as_text(record->payload);
            lsn_ = place.lsn;
        }
        size_t offset = place.offset;
        const std::optional<Item> item = decode(record_, offset);
        if (item && item->group == wanted.group && item->index == wanted.index) return *item;
        return lost(text_of(wanted), fail(Errc::corrupt, "its record has changed").value());
    }

  private:
    const Stream& stream_;
    std::optional<Result<Reader>> reader_;
    std::string_view record_;
    Lsn lsn_;
};

}  // namespace

// --- Opening and closing ------------------------------------------------------------------------

tl::unexpected<Error> missing(const std::string& reason) {
    return fail(Errc::not_found, "the member has no Raft log, because " + reason +
                                     ": check the path and its mount; if the pool is lost and has "
                                     "no mirror, remove this member from "
                                     "its cluster and add it again with a new pool");
}

Store::Store(Log log, Stream stream, ServiceId service, bool is_read_only)
    : log_(std::move(log)),
      stream_(std::move(stream)),
      writer_(LogCore::writer_of(log_, stream_.name())),
      service_(service),
      is_read_only_(is_read_only),
      index_(format::frame_space(log_.segment_bytes())) {}

// A crash may have interrupted the first open between any two of its steps.
Result<std::unique_ptr<Store>> Store::open(Log log, const RaftOptions& options) {
    if (auto ok = check_pool(log, options); !ok) return fail(std::move(ok.error()));
    Result<Stream> stream = log.streams().empty() ? log.add_stream(kStreamName, Writers::many)
                                                  : log.stream(kStreamName);
    if (!stream) return fail(std::move(stream.error()));
    if (log.services().empty()) {
        if (has_records(*stream))
            return fail(Errc::invalid_argument,
                        "the stream 'raft' has records but no service: it is another program's, or "
                        "a salvage has lost part of it; give this member a new pool");
        if (auto added = log.add_service(kStreamName, kStreamName); !added)
            return fail(std::move(added.error()));
    }
    const ServiceInfo service = log.services().at(0);
    const Result<void> forced = stream->force(stream->appended());  // It changes nothing.
    const bool is_read_only = !forced && forced.error().code == Errc::read_only;

    auto store =
        std::make_unique<Store>(std::move(log), std::move(*stream), service.service, is_read_only);
    return replay(store->log_, store->stream_, store->index_)
        .and_then([&] { return store->claim(options, service.is_copied); })
        .map([&] { return std::move(store); });
}

// The incarnation number lets a later open tell a copy of the pool from the original.
Result<void> Store::claim(const RaftOptions& options, bool is_copied) {
    const Item name{.kind = Item::Kind::member, .data = options.member};
    if (!options.member.empty() && !member().empty() && options.member != member())
        return fail(Errc::wrong_member,
                    "the pool belongs to " + text_of({.kind = name.kind, .data = member()}) +
                        ", not to " + text_of(name) + ": give each member a pool of its own");
    if (is_read_only_) return {};
    if (is_copied && !options.accept_copy)
        return fail(Errc::copied,
                    "the pool was made by a copy, a restore or a salvage, or from one file of a "
                    "mirrored pool, so it may have forgotten a vote or entries: remove this member "
                    "from its cluster and add it again with a new pool, or set accept_copy if the "
                    "member has not run on the other file since the two were equal");
    if (auto begun = log_.claim(service_); !begun) return fail(std::move(begun.error()));
    if (options.member.empty() || !member().empty()) return {};
    Batch batch(index_, stream_.record_bytes_max());
    batch.add(name);
    if (mutant(Mutant::member_not_forced)) return append(batch);
    return append(batch).and_then([this] { return write({}); });
}

Result<void> Store::close() {
    has_ended_ = true;
    return log_.close();
}

Result<void> Store::usable() const {
    if (alive_word().load(std::memory_order_relaxed) != process_)
        return fail(Errc::forked, "the Raft log was opened by the parent of this process");
    if (has_ended_)
        return fail(Errc::failed,
                    "the Raft log is closed, or a force has failed: open it again to learn what "
                    "has survived");
    return {};
}

// The index may then have entries that the device has not.
Result<void> Store::noting_failure(Result<void> result) {
    constexpr std::array kEnding = {Errc::io, Errc::failed, Errc::replaced, Errc::mirror_lost};
    if (!result && std::ranges::count(kEnding, result.error().code) != 0) has_ended_ = true;
    return result;
}

// --- Writing ------------------------------------------------------------------------------------

Result<void> Store::write(std::span<const RaftChange> changes) {
    return submit(changes).and_then([&](std::optional<Lsn> last) {
        if (!last || mutant(Mutant::write_not_forced)) return Result<void>();
        Result<void> forced = noting_failure(stream_.force(*last));
        if (forced && may_have_vote(changes)) writer_->record_durable();
        return forced;
    });
}

Result<void> Store::write_async(std::span<const RaftChange> changes, Done done) {
    if (!done) return fail(Errc::invalid_argument, "the function for the result is empty");
    return submit(changes).and_then([&](std::optional<Lsn> last) -> Result<void> {
        if (!last || mutant(Mutant::completion_before_force)) {
            done({});
            return {};
        }
        // The batch is in the log, so the lack of a thread or of memory must not fail the call.
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        const auto report = [this, done = std::move(done),
                             has_vote = may_have_vote(changes)](const Result<Lsn>& durable) {
            if (durable && has_vote) writer_->record_durable();
            done(noting_failure(durable.map([](Lsn) {})));
        };
        return noting_failure(stream_.request_force(*last)
                                  .or_else([&](const Error&) { return stream_.force(*last); })
                                  .and_then([&] { return stream_.on_durable(*last, report); }));
    });
}

Result<std::optional<Lsn>> Store::submit(std::span<const RaftChange> changes) {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    if (is_read_only_) return fail(Errc::read_only, "the Raft log was opened read-only");
    const std::lock_guard lock(writing_);
    Batch batch(index_, stream_.record_bytes_max());
    return batch.add(changes).and_then([&] { return noting_failure(append(batch)); }).map([this] {
        return last_record_;
    });
}

// Relocation changes only places, so the batch stays valid.
Result<void> Store::append(const Batch& batch) {
    const std::vector<Bytes> records = batch.records();
    if (records.empty()) return {};
    return admit(log_, index_, batch, records)
        .and_then([this](const SegmentsWanted& wanted) { return make_room(wanted); })
        .and_then([&] { return append(records); })
        .and_then([this] { return release_compacted(); });
}

Result<void> Store::append(std::span<const Bytes> records) {
    std::vector<Lsn> lsns(records.size());
    const BatchOptions options{.durability = Durability::lazy,
                               .service = service_,
                               .kind = kRecordVersion,
                               .atomic = !mutant(Mutant::batch_not_atomic)};
    return stream_.append_batch(records, options, lsns).map([&](Lsn last) {
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        const std::lock_guard lock(index_mutex_);
        for (size_t i = 0; i < records.size(); ++i) {
            const bool is_applied = index_.apply(as_text(records[i]), lsns[i]);
            CNB_CHECK(is_applied || !mutant(Mutant::none), {"lsn", lsns[i].value});
        }
        last_record_ = last;
    });
}

// --- Freeing space ------------------------------------------------------------------------------

// The work is spread over the writes, unless the reserve is at stake.
Result<void> Store::make_room(const SegmentsWanted& wanted) {
    const Lsn end = stream_.appended();
    for (uint64_t freed = 0;; ++freed) {
        const uint64_t free = log_.segments_free();
        const bool must_free = free < wanted.reserve + wanted.batch;
        if (!must_free && (free >= wanted.usual + wanted.batch || freed >= wanted.batch)) return {};
        if (!must_free && end < next_release_) return {};
        const Lsn oldest_end = stream_.oldest_end();
        if (oldest_end >= end) return must_free ? full(log_, index_) : Result<void>();
        if (auto done = vacate_below(oldest_end); !done) return done;
        Result<void> released = log_.release(service_, oldest_end);
        if (released) continue;
        if (log_.archive().empty() || !writer_->writable()) return released;
        return go_on_without_archive(std::move(released.error()), wanted);
    }
}

// The batch is in the log, so only a failure of the pool is reported. make_room() will meet the
// other errors again.
Result<void> Store::release_compacted() {
    constexpr int kReleasesMax = 3;
    const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
    for (int count = 0; count < kReleasesMax && stream_.appended() >= next_release_; ++count) {
        const std::optional<Lsn> end = worth_releasing(log_, stream_, index_);
        if (!end) break;
        Result<void> done =
            vacate_below(*end).and_then([&] { return log_.release(service_, *end); });
        if (done) continue;
        if (!writer_->writable()) return done;
        next_release_ = {stream_.appended().value + log_.segment_bytes()};
    }
    return {};
}

// The member needs nothing of its archive, so it uses its free space, and grows the pool.
Result<void> Store::go_on_without_archive(Error cause, const SegmentsWanted& wanted) {
    next_release_ = {stream_.appended().value + log_.segment_bytes()};
    const Result<bool> has_room = grow_until(log_, wanted.batch * log_.segment_bytes(), [&] {
        return log_.segments_free() >= wanted.reserve + wanted.batch;
    });
    if (!has_room) return fail(has_room.error());
    if (!*has_room) return fail(Errc::full, "the Raft log is full: " + std::move(cause.message));
    return {};
}

// An item is dead because of a later record, which must be durable before the release too.
Result<void> Store::vacate_below(Lsn end) {
    const std::optional<Lsn> before_copies = last_record_;
    if (auto relocated = relocate_below(end); !relocated) return relocated;
    if (last_record_ && !mutant(Mutant::release_before_force) &&
        (last_record_ != before_copies || !mutant(Mutant::only_copies_forced)))
        if (auto forced = stream_.force(*last_record_); !forced) return forced;
    // The pages of a small pool stay mapped, which saves reading them again in the next lap.
    constexpr uint64_t kMappedBytesMax = uint64_t{64} << 20;
    if (log_.pool_bytes() > kMappedBytesMax) writer_->unmap_below(end);
    // Readers take `reading_` under the first mutex, so later ones cannot starve this wait.
    const std::lock_guard lock(index_mutex_);
    const std::lock_guard earlier_readers_have_ended(reading_);
    return {};
}

Result<void> Store::relocate_below(Lsn end) {
    const auto& live = index_.live_bytes_by_segment();
    for (auto next = live.begin(); next != live.end() && next->first < end;) {
        const Lsn segment = next->first;
        if (auto relocated = relocate_segment(segment); !relocated) return relocated;
        next = live.upper_bound(segment);
    }
    return {};
}

Result<void> Store::relocate_segment(Lsn segment) {
    const Lsn end{segment.value + index_.span()};
    Result<Reader> reader =
        stream_.read(std::max(segment, stream_.low_water()), Frontier::published);
    std::string copy;
    if (!reader) return relocate_by_index(end);
    while (reader->position() < end && index_.live_bytes_by_segment().contains(segment)) {
        const auto next = reader->next();
        if (!next) return relocate_by_index(end);
        if (!*next || (*next)->lsn >= end) break;
        copy.clear();
        const std::string_view record = as_text((*next)->payload);
        size_t begin = 0, offset = 0;
        for (; auto item = decode(record, offset); begin = offset) {
            const Place live = index_.place_of(*item);
            if (live.is_hole()) continue;
            if ((live.lsn != (*next)->lsn || live.offset != begin) &&
                !mutant(Mutant::dead_item_relocated))
                continue;
            if (item->is_entry() && !mutant(Mutant::relocated_entry_truncates))
                item->kind = Item::Kind::relocated_entry;
            if (item->kind == Item::Kind::bounds && !mutant(Mutant::relocated_bounds_stale))
                item->last_index = index_.group(item->group).last_index();
            encode(*item, copy);
        }
        if (offset != record.size()) return relocate_by_index(end);
        const Bytes bytes = as_record(copy);
        if (auto appended = copy.empty() ? Result<void>() : append({&bytes, 1}); !appended)
            return appended;
    }
    return {};
}

// A record cannot be read, which matters only if it has a live entry or value. This searches the
// whole index, and so is too slow for every segment.
Result<void> Store::relocate_by_index(Lsn end) {
    for (const auto& [lsn, items] : index_.items_below(end)) {
        ItemSource source(stream_);
        std::string copy;
        for (const auto& [offset, known] : items) {
            const bool has_data = known.is_entry() || known.kind == Item::Kind::value;
            Result<Item> item =
                has_data ? source.read(index_.place_of(known), known) : Result<Item>(known);
            if (!item) return fail(std::move(item.error()));
            if (item->is_entry()) item->kind = Item::Kind::relocated_entry;
            encode(*item, copy);
        }
        const Bytes bytes = as_record(copy);
        if (auto appended = append({&bytes, 1}); !appended) return appended;
    }
    return {};
}

// --- Reading ------------------------------------------------------------------------------------

Result<std::vector<RaftEntry>> Store::entries(uint64_t group, uint64_t begin, uint64_t end,
                                              uint64_t bytes_max) const {
    if (end < begin)
        return fail(Errc::invalid_argument, "the range of Raft entries from " +
                                                std::to_string(begin) + " to " +
                                                std::to_string(end) + " ends before it begins");
    std::shared_lock reading(reading_, std::defer_lock);
    const auto places = look_up([&](const Index& index) -> Result<std::vector<Place>> {
        const Group& owner = index.group(group);
        if (begin < owner.first_index) return compacted(group, begin, owner.first_index);
        if (end - 1 > owner.last_index()) return not_yet_there(group, end - 1, owner.last_index());
        std::vector<Place> found;
        for (uint64_t at = begin, bytes = 0; at < end; ++at) {
            bytes += owner.slot(at).place.data_bytes;
            if (bytes > bytes_max && at != begin) break;
            found.push_back(owner.slot(at).place);
        }
        reading.lock();
        return found;
    });
    if (!places) return fail(places.error());
    std::vector<RaftEntry> entries;
    entries.reserve(places->size());
    ItemSource source(stream_);
    for (const Place& place : *places) {
        const auto item = source.read(place, {.group = group, .index = begin + entries.size()});
        if (!item) return fail(item.error());
        entries.push_back({item->index, item->term, item->type, std::string(item->data)});
    }
    return entries;
}

Result<std::optional<std::string>> Store::get(uint64_t group, std::string_view key) const {
    const Item wanted{.kind = Item::Kind::value, .group = group, .key = key};
    std::shared_lock reading(reading_, std::defer_lock);
    const auto place = look_up([&](const Index& index) -> Result<Place> {
        reading.lock();
        return index.place_of(wanted);
    });
    if (!place) return fail(place.error());
    if (place->is_hole()) return std::nullopt;
    ItemSource source(stream_);
    return source.read(*place, wanted).map([](const Item& item) {
        return std::optional<std::string>(item.data);
    });
}

}  // namespace cinnabar::raft
