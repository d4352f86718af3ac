#include "log/backup/survey.hpp"

#include <set>

#include "log/parallel.hpp"
#include "log/space/segment_pool.hpp"

namespace cinnabar::log {

namespace {

using format::kLineBytes;
using format::ServiceRow;
using format::StreamRow;
using format::Verdict;

constexpr uint64_t kUnknown = UINT64_MAX;  // kept_from of a stream whose row is lost

std::string text(uint64_t number) {
    return std::to_string(number);
}

class Surveyor {
  public:
    Surveyor(const pool::Space& space, const ParallelFor& parallel_for) : space_(space) {
        read_heads(parallel_for);
        read_streams();
        read_services();
        read_last_stream();
        chains_ = chains_of(segments_, span_);
        find_lost_links();
    }

    Result<PoolSurvey> resolve(const BulkRunner& runner);

  private:
    void read_heads(const ParallelFor& parallel_for);
    void read_streams();
    void read_services();
    void read_last_stream();
    void find_lost_links();
    void set_begin(ResolvedStream& stream);

    // tables
    bool is_good(const StreamRow& row) const;
    bool is_good(const ServiceRow& row, uint32_t index) const;
    std::set<uint32_t> streams_without_row() const;
    void make_up_stream(uint32_t number, const std::vector<uint32_t>& damaged_rows);
    void make_up_service(uint32_t row);
    bool has_service(const ResolvedStream& stream) const {
        return std::any_of(found_.services.begin(), found_.services.end(),
                           [&](const ServiceRow& row) { return row.stream == stream.number(); });
    }
    template <class Row, size_t kRows>
    std::string made_up_name(const std::array<Row, kRows>& rows, std::string name) const;

    // segments
    std::optional<uint32_t> owner_by_successor(uint32_t segment) const;
    // The streams of which a segment can be, for all that its frames say.
    struct Owners {
        const ResolvedStream* missing = nullptr;  // keeps the place, and misses it; or one of them
        bool is_sure = true;                      // no other one can have held the segment
        std::string names;                        // for people, of those and the others
    };
    Owners possible_owners(uint32_t segment);
    bool fits_into(const Chain& chain, uint32_t segment) const;
    bool a_stream_is_absent() const;
    std::string lost_link(uint32_t segment) const;
    bool is_placed(uint32_t segment);
    struct Orphan {
        uint32_t segment = 0;
        std::string owners;  // of which streams it may be
    };
    using Apart = std::vector<Orphan>;  // each can follow the one before, as far as is known
    Apart* followed(std::vector<Apart>& all, uint32_t segment) const;
    void set_apart(const Apart& apart);
    bool ends_in(uint32_t segment) const;
    uint64_t oldest(const ResolvedStream& stream, const Chain& chain) const;

    void note(std::string sentence) { found_.notes.push_back(std::move(sentence)); }

    const pool::Space& space_;
    const format::Catalogue& catalogue_ = *space_.catalogue;
    const uint64_t span_ = space_.span();
    std::vector<SegmentHead> segments_;
    std::map<uint32_t, Chain> chains_;  // by stream
    std::set<uint32_t> lost_marks_;     // service rows whose mark does not verify
    bool service_row_lost_ = false;
    bool last_stream_unsure_ = false;
    std::set<uint32_t> old_marks_;       // streams whose mark was raised to their oldest segment
    std::set<uint32_t> guessed_begins_;  // and those that no mark says where they begin
    PoolSurvey found_;
};

// --- tables -------------------------------------------------------------------------------------

bool Surveyor::is_good(const StreamRow& row) const {
    return row.sum == format::row_sum(space_.id, row) && pool::in_use(row) &&
           row.kept_from % kLineBytes == 0 && pool::check_name(pool::name_in(row)).has_value();
}

bool Surveyor::is_good(const ServiceRow& row, uint32_t index) const {
    return row.sum == format::row_sum(space_.id, row) && pool::in_use(row) &&
           row.service == index + 1 && pool::check_name(pool::name_in(row)).has_value();
}

template <class Row, size_t kRows>
std::string Surveyor::made_up_name(const std::array<Row, kRows>& rows, std::string name) const {
    std::string other = name;
    for (uint64_t number = 2; pool::find_named(rows, other); ++number)
        other = name + "-" + text(number);
    return other;
}

// Streams that segments or services name, and no row.
std::set<uint32_t> Surveyor::streams_without_row() const {
    std::set<uint32_t> named;
    for (const SegmentHead& reading : segments_)
        if (reading.linked) named.insert(reading.link.stream);
    for (const StreamRow& row : catalogue_.streams)
        if (is_good(row)) named.erase(row.stream);
    return named;
}

// A stream that has segments and no row was removed, or its row is lost. It is lost if a service
// names it; and where rows are damaged, the one that such a row still names, or else all of them.
void Surveyor::read_streams() {
    std::vector<uint32_t> damaged_rows;
    for (uint32_t i = 0; i < format::kStreamRows; ++i) {
        const StreamRow& row = catalogue_.streams[i];
        if (is_good(row))
            found_.streams.push_back({{i, row}});
        else if (row != StreamRow{})
            damaged_rows.push_back(i);
    }
    const std::set<uint32_t> rowless = streams_without_row();
    std::set<uint32_t> lost;
    for (const uint32_t i : damaged_rows) {
        const uint32_t stated = catalogue_.streams[i].stream;
        if (rowless.contains(stated))
            lost.insert(stated);
        else
            lost.insert(rowless.begin(), rowless.end());
    }
    for (uint32_t i = 0; i < format::kServiceRows; ++i)
        if (is_good(catalogue_.services[i], i) && !found_.stream_of(catalogue_.services[i].stream))
            lost.insert(catalogue_.services[i].stream);
    for (const uint32_t i : damaged_rows)
        note("stream row " + text(i) + " is corrupt" +
             (lost.empty() ? ", but every segment and service belongs to a known stream: there is "
                             "nothing to save for it"
                           : ""));
    for (const uint32_t number : lost) make_up_stream(number, damaged_rows);
    for (const uint32_t number : rowless)
        if (!lost.contains(number))
            note("segments of stream " + text(number) +
                 " exist, but it has no row in the stream table; it is treated as removed and not "
                 "saved");
}

void Surveyor::make_up_stream(uint32_t number, const std::vector<uint32_t>& damaged_rows) {
    const std::string name = made_up_name(catalogue_.streams, "stream-" + text(number));
    StreamRow entry = pool::StreamInfo{number, name, true}.entry();
    entry.kept_from = kUnknown;
    // A corrupt row can only add to what the stream may do.
    for (const uint32_t row : damaged_rows)
        if (catalogue_.streams[row].stream == number)
            entry.flags |= catalogue_.streams[row].flags & format::kStreamReserve;
    note(found_.add_stream(entry) == nullptr
             ? "stream " + text(number) + " is not saved: the stream table is full"
             : "the row of stream " + text(number) + " is lost: it is saved as '" + name +
                   "', with many writers");
}

void Surveyor::read_services() {
    for (uint32_t row = 0; row < format::kServiceRows; ++row) {
        const ServiceRow& service = catalogue_.services[row];
        if (service == ServiceRow{}) continue;
        if (!is_good(service, row)) {
            make_up_service(row);
            continue;
        }
        const ResolvedStream* stream = found_.stream_of(service.stream);
        if (stream == nullptr) continue;
        found_.services[row] = service;
        if (const auto mark = pool::mark_of(space_, row)) {
            found_.marks[row] = *mark;
            continue;
        }
        lost_marks_.insert(row);
        note("the low-water mark of service '" + pool::name_in(service) + "' is corrupt: stream '" +
             stream->name() + "' is kept from its oldest segment");
    }
}

// The number of a service follows from the place of its row. Of which stream it was may be wrong
// in a damaged row: so it holds what is there, and a stream without a sound one gives up nothing.
void Surveyor::make_up_service(uint32_t row) {
    service_row_lost_ = true;
    const ServiceRow& damaged = catalogue_.services[row];
    const ResolvedStream* stream = found_.stream_of(damaged.stream);
    const std::string what = "service row " + text(row) + " is corrupt: ";
    if (stream == nullptr) {
        note(what + "service " + text(row + 1) +
             " is lost; streams without another one are kept from their oldest segment");
        return;
    }
    ServiceRow& made = found_.services[row];
    made.stream = damaged.stream;
    made.service = static_cast<uint16_t>(row + 1);
    const std::string name = made_up_name(catalogue_.services, "service-" + text(row + 1));
    pool::put_name(made, name);
    lost_marks_.insert(row);
    note(what + "service " + text(row + 1) + " is saved as '" + name + "', and its stream '" +
         stream->name() + "' kept from its oldest segment");
}

void Surveyor::read_last_stream() {
    const auto& line = catalogue_.last_stream;
    const uint32_t key = format::register_key(format::RegisterRole::last_stream);
    const auto last = pool::last_stream_of(space_);
    if (last)
        found_.last_stream = *last;
    else
        note("the last stream number is corrupt: the highest stream number in use replaces it");
    for (const SegmentHead& reading : segments_)
        if (reading.linked)
            found_.last_stream = std::max<uint64_t>(found_.last_stream, reading.link.stream);
    for (const ResolvedStream& stream : found_.streams)
        found_.last_stream = std::max<uint64_t>(found_.last_stream, stream.number());
    // A slot that is there and does not verify may have held a greater one.
    const auto is_rotten = [&](const format::RegisterSlot& slot) {
        return (slot.value != 0 || slot.sum != 0) &&
               slot.sum != format::register_slot(space_.id, key, slot.value).sum;
    };
    last_stream_unsure_ = !last || std::ranges::any_of(line.slot, is_rotten);
}

// --- segments -----------------------------------------------------------------------------------

void Surveyor::read_heads(const ParallelFor& parallel_for) {
    segments_.resize(space_.segments.size());
    parallel_for(segments_.size(), [&](size_t i) {
        segments_[i] = with_unlinked_frames(space_, read_head(space_, static_cast<uint32_t>(i)));
    });
    uint64_t highest = 0;
    for (const SegmentHead& head : segments_) highest = std::max(highest, head.header.generation);
    const uint64_t ceiling = pool::ceiling_of(space_).value_or(highest);
    std::vector<uint8_t> header_lost(segments_.size());
    parallel_for(segments_.size(), [&](size_t i) {
        if (segments_[i].header.state == format::HeaderState::valid) return;
        const auto head = with_lost_header(space_, segments_[i].segment, ceiling);
        segments_[i] = head.value_or(segments_[i]);
        header_lost[i] = head ? 1 : 0;
    });
    for (size_t i = 0; i < segments_.size(); ++i) {
        if (segments_[i].linked && segments_[i].header.one_copy)
            note("segment " + text(i) + ": one of its two header copies is corrupt");
        if (header_lost[i] != 0)
            note("segment " + text(i) +
                 ": both header copies are corrupt; its frames are valid under generation " +
                 text(segments_[i].header.generation));
        else if (segments_[i].header.state == format::HeaderState::corrupt)
            note("segment " + text(i) +
                 ": both header copies are corrupt, and it has no valid frame");
    }
}

// The stream whose next segment names this one as its predecessor.
std::optional<uint32_t> Surveyor::owner_by_successor(uint32_t segment) const {
    for (const SegmentHead& next : segments_)
        if (next.linked && next.follows(segments_[segment]) &&
            next.base_lsn == segments_[segment].base_lsn + span_)
            return next.link.stream;
    return std::nullopt;
}

// Can this segment stand at its place among those of a stream? Generations rise with each segment
// of a stream; and what stands next, with its link, would name this one as its predecessor.
bool Surveyor::fits_into(const Chain& chain, uint32_t segment) const {
    const uint64_t ordinal = segments_[segment].base_lsn / span_;
    const uint64_t generation = segments_[segment].header.generation;
    const auto at = chain.lower_bound(ordinal);
    if (at != chain.begin()) {
        const auto& [before, earlier] = *std::prev(at);
        if (earlier.header.generation + (ordinal - before) > generation) return false;
    }
    if (at == chain.end()) return true;
    const SegmentHead& later = at->second;
    if (at->first == ordinal || (at->first == ordinal + 1 && later.linked)) return false;
    return generation + (at->first - ordinal) <= later.header.generation;
}

// Was a stream's number given that no row has? It was removed, or its row is lost.
bool Surveyor::a_stream_is_absent() const {
    return last_stream_unsure_ || found_.streams.size() < found_.last_stream;
}

// One that has ended before, for all that can be seen, may have gone on: what came then was lost.
Surveyor::Owners Surveyor::possible_owners(uint32_t segment) {
    const uint64_t ordinal = segments_[segment].base_lsn / span_;
    Owners owners;
    const auto add_name = [&](const std::string& name) {
        owners.names += (owners.names.empty() ? "" : ", ") + name;
    };
    const auto add = [&](const ResolvedStream& stream, const std::string& how, bool is_missing) {
        owners.is_sure = is_missing && owners.names.empty();
        add_name("stream '" + stream.name() + "'" + how);
        if (is_missing) owners.missing = &stream;
    };
    for (ResolvedStream& stream : found_.streams) {
        set_begin(stream);
        const Chain& chain = chains_[stream.number()];
        if (!fits_into(chain, segment)) continue;
        const bool ended = chain.empty() ? ordinal != stream.first_ordinal
                                         : chain.rbegin()->first < ordinal &&
                                               ends_in(chain.rbegin()->second.segment);
        if (ordinal < stream.first_ordinal && !guessed_begins_.contains(stream.number()))
            add(stream, ", which released that range", false);
        else
            add(stream, ended ? ", which seems to end earlier" : "", !ended);
    }
    if (a_stream_is_absent()) {
        owners.is_sure = false;
        add_name("a stream that was removed or whose row is lost");
    }
    if (owners.names.empty()) add_name("no known stream");
    return owners;
}

// Does a log end in this segment, for all that can be seen of it?
bool Surveyor::ends_in(uint32_t segment) const {
    const SegmentHead& head = segments_[segment];
    const SegmentSummary summary =
        summarize(SegmentSource(space_).in_pool(head.id(), head.base_lsn),
                  {head.base_lsn + kLineBytes, UINT64_MAX});
    const auto hole = std::ranges::find_if_not(summary.holes, &Hole::is_gap);
    return hole != summary.holes.end() && hole->end == head.base_lsn + span_ &&
           (hole->verdict_at_tail == Verdict::unwritten || hole->verdict_at_tail == Verdict::stale);
}

// A segment whose link frame is lost, and whose other frames verify.
void Surveyor::find_lost_links() {
    std::vector<uint32_t> unlinked;
    for (uint32_t i = 0; i < segments_.size(); ++i) {
        if (!segments_[i].frames_unlinked) continue;
        if (segments_[i].base_lsn % span_ == 0)
            unlinked.push_back(i);
        else
            note("segment " + text(i) +
                 ": its link frame is lost, and its first frame is at an invalid position: it is "
                 "not saved");
    }
    std::sort(unlinked.begin(), unlinked.end(), [&](uint32_t a, uint32_t b) {
        const SegmentHead &x = segments_[a], &y = segments_[b];
        return x.base_lsn != y.base_lsn ? x.base_lsn < y.base_lsn
                                        : x.header.generation > y.header.generation;
    });
    std::vector<uint32_t> ownerless;
    for (const uint32_t segment : unlinked) {
        const auto owner = owner_by_successor(segment);
        if (!owner) {
            ownerless.push_back(segment);
            continue;
        }
        if (found_.stream_of(*owner) != nullptr)
            note(lost_link(segment) + "the next segment links to it");
        chains_[*owner].emplace(segments_[segment].base_lsn / span_, segments_[segment]);
    }
    // Whose one of them is may tell whose another is.
    while (std::erase_if(ownerless, [&](uint32_t segment) { return is_placed(segment); }) != 0) {
    }
    std::vector<Apart> all;
    for (const uint32_t segment : ownerless) {
        const Owners owners = possible_owners(segment);
        if (Apart* before = followed(all, segment))
            before->push_back({segment, owners.names});
        else if (owners.missing != nullptr)
            all.push_back({{segment, owners.names}});
        else
            note(lost_link(segment) + "no stream is missing it, so it is treated as released");
    }
    for (const Apart& apart : all) set_apart(apart);
}

// Those that the segment can follow; nullptr: there are none.
Surveyor::Apart* Surveyor::followed(std::vector<Apart>& all, uint32_t segment) const {
    const SegmentHead& reading = segments_[segment];
    const auto at = std::ranges::find_if(all, [&](const Apart& apart) {
        const SegmentHead& last = segments_[apart.back().segment];
        return last.base_lsn + span_ == reading.base_lsn &&
               last.header.generation < reading.header.generation && !ends_in(apart.back().segment);
    });
    return at == all.end() ? nullptr : &*at;
}

std::string Surveyor::lost_link(uint32_t segment) const {
    return "segment " + text(segment) + ", with LSN " + text(segments_[segment].base_lsn) +
           ": its link frame is lost; ";
}

// A stream that misses the place gets the segment if it can be no other's.
bool Surveyor::is_placed(uint32_t segment) {
    const Owners owners = possible_owners(segment);
    if (owners.missing == nullptr || !owners.is_sure) return false;
    const ResolvedStream& owner = *owners.missing;
    note(lost_link(segment) + "stream '" + owner.name() + "' is the only one missing it");
    chains_[owner.number()].emplace(segments_[segment].base_lsn / span_, segments_[segment]);
    return true;
}

// As a stream of its own, whose records are those that may be of one stream or another.
void Surveyor::set_apart(const Apart& apart) {
    const uint32_t first = apart[0].segment;
    const std::string name = made_up_name(catalogue_.streams, "segment-" + text(first));
    StreamRow entry =
        pool::StreamInfo{static_cast<uint32_t>(found_.last_stream + 1), name, true}.entry();
    entry.kept_from = segments_[first].base_lsn;
    const bool is_saved = found_.add_stream(entry) != nullptr;
    for (const auto& [segment, owners] : apart)
        note(lost_link(segment) + "it may belong to " + owners + ": it is " +
             (is_saved ? "saved separately, " +
                             std::string(segment == first ? "as" : "not necessarily in order, in") +
                             " stream '" + name + "'"
                       : "not saved, because the stream table is full"));
    if (!is_saved) return;
    ++found_.last_stream;
    for (const auto& [segment, owners] : apart)
        chains_[entry.stream].emplace(segments_[segment].base_lsn / span_, segments_[segment]);
}

// --- one stream ---------------------------------------------------------------------------------

// Where a stream begins whose mark is lost. Segments that were released long ago may still be
// there; of those only as many count as the pool has segments.
uint64_t Surveyor::oldest(const ResolvedStream& stream, const Chain& chain) const {
    if (chain.empty()) return stream.entry.kept_from == kUnknown ? 0 : stream.entry.kept_from;
    const uint64_t newest = chain.rbegin()->first;
    for (const auto& [ordinal, segment] : chain)
        if (newest - ordinal < segments_.size()) return ordinal * span_;
    return newest * span_;
}

// Sets the begin, and the marks that are lost to it. Done again, it does the same with the segments
// that were found meanwhile.
void Surveyor::set_begin(ResolvedStream& stream) {
    const Chain& chain = chains_[stream.number()];
    uint64_t mark = kUnknown;
    bool lost = false;
    for (uint32_t row = 0; row < format::kServiceRows; ++row) {
        if (found_.services[row].stream != stream.number()) continue;
        if (lost_marks_.contains(row))
            lost = true;
        else
            mark = std::min(mark, found_.marks[row]);
    }
    if (!has_service(stream) && !service_row_lost_) mark = stream.entry.kept_from;
    if (lost || mark == kUnknown) {
        mark = std::min(mark, oldest(stream, chain));
        guessed_begins_.insert(stream.number());
    }
    // More ordinals than the pool has segments were never kept: a mark that asks for them is old.
    if (!chain.empty() &&
        chain.rbegin()->first - std::min(chain.rbegin()->first, mark / span_) >= segments_.size()) {
        mark = oldest(stream, chain);
        if (old_marks_.insert(stream.number()).second)
            note("the low-water mark of stream '" + stream.name() +
                 "' is implausibly old: the stream is kept from its oldest segment");
    }
    stream.mark = mark;
    stream.first_ordinal = first_ordinal_of(mark, chain, span_);
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (found_.services[row].stream == stream.number())
            found_.marks[row] =
                lost_marks_.contains(row) ? mark : std::max(found_.marks[row], mark);
}

Result<PoolSurvey> Surveyor::resolve(const BulkRunner& runner) {
    std::vector<StreamFacts> streams;
    for (ResolvedStream& stream : found_.streams) {
        set_begin(stream);
        const bool is_unknown = stream.entry.kept_from == kUnknown;
        if (is_unknown && !has_service(stream))
            note("no low-water mark of stream '" + stream.name() +
                 "' survives: the stream is kept from its oldest segment");
        if (is_unknown || !has_service(stream)) stream.entry.kept_from = stream.mark;
        StoredStream stored = stored_stream(space_, stream.row, stream.entry, stream.mark);
        for (const uint64_t mark : found_.marks_of(stream))
            stored.durable_lsn = std::max(stored.durable_lsn, mark);
        streams.push_back({stored, chains_[stream.number()], span_, segments_.size()});
    }
    auto resolved = resolve_streams(space_, std::move(streams), Policy::salvage, runner);
    if (!resolved) return fail(std::move(resolved.error()));
    found_.streams = std::move(*resolved);
    return std::move(found_);
}

}  // namespace

ResolvedStream* PoolSurvey::stream_of(uint32_t number) {
    for (ResolvedStream& stream : streams)
        if (stream.number() == number) return &stream;
    return nullptr;
}

ResolvedStream* PoolSurvey::add_stream(const format::StreamRow& entry) {
    uint32_t row = 0;
    while (std::ranges::count(streams, row, &ResolvedStream::row) != 0) ++row;
    return row == format::kStreamRows ? nullptr
                                      : &streams.emplace_back(ResolvedStream{{row, entry}});
}

uint32_t PoolSurvey::segments_needed() const {
    size_t needed = 0;
    uint32_t with_reserve = 0;
    for (const ResolvedStream& stream : streams) {
        needed += stream.segments.size();
        with_reserve += (stream.entry.flags & format::kStreamReserve) != 0 ? 1 : 0;
    }
    return static_cast<uint32_t>(needed) + kept_back_for(with_reserve);
}

std::vector<uint64_t> PoolSurvey::marks_of(const StoredStream& stream) const {
    std::vector<uint64_t> found;
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (services[row].stream == stream.number()) found.push_back(marks[row]);
    return found;
}

Result<PoolSurvey> survey_for_salvage(const pool::Space& space, const ParallelFor& parallel_for,
                                      const BulkRunner& runner) {
    return Surveyor(space, parallel_for).resolve(runner ? runner : runner_on(parallel_for));
}

}  // namespace cinnabar::log
