#include "crashkit/mapped/model/mapped_model.hpp"

#include <algorithm>
#include <sstream>

#include "base/check.hpp"
#include "base/crc32c.hpp"
#include "crashkit/explain/text.hpp"
#include "crashkit/sim/scheduler.hpp"
#include "format/layout.hpp"

namespace cinnabar::crash {

using sim::kLineBytes;
using sim::Trace;
using sim::Unit;

namespace {

// A trace shows only lines that were stored to, and an fsync flushes all lines of the pool.
void add_lines_with_data(const sim::RangeSet& pages, Event::Range range,
                         std::vector<uint64_t>& lines) {
    using format::kPageBytes;
    const uint64_t limit = range.offset + range.length;
    for (const auto& [first, end] : pages.within(range.offset / kPageBytes, limit / kPageBytes + 1))
        for (uint64_t line = std::max(range.offset, first * kPageBytes) / kLineBytes;
             line * kLineBytes < std::min(limit, end * kPageBytes); ++line)
            lines.push_back(line);
}

}  // namespace

MappedModel::MappedModel(const Event& attach, OnCrashPoint on_crash_point,
                         std::optional<explain::Fix> fix, bool is_traced)
    : on_crash_point_(std::move(on_crash_point)),
      fix_(std::move(fix)),
      trace_(is_traced ? std::make_shared<Trace>() : nullptr),
      if_nothing_forces_(attach.text),
      build_(attach.build),
      memory_(attach.number),
      medium_(memory_.bytes(), attach.domain) {
    medium_.on_crash_point([this](Site place) { crash_point(text_of(place)); });
}

std::vector<MappedModel::Part> MappedModel::parts_of(const Event& event) {
    std::vector<Part> parts;
    size_t at = 0;
    for (const Range& range : event.ranges) {
        parts.push_back({range, reinterpret_cast<const std::byte*>(event.bytes.data()) + at});
        at += range.length;
    }
    CNB_CHECK(at == event.bytes.size());
    return parts;
}

Site MappedModel::place_of(const std::string& text) {
    constexpr size_t kPlacesMax = 0xFFFF;
    const auto known = numbers_of_places_.find(text);
    if (known != numbers_of_places_.end()) return known->second;
    if (places_.size() > kPlacesMax) return Site::none;
    places_.push_back(text);
    return numbers_of_places_[text] = static_cast<Site>(places_.size() - 1);
}

void MappedModel::apply(const Event& event) {
    if (event.kind == Event::Kind::content) {
        CNB_CHECK(!has_content_);
        for (const auto& [range, bytes] : parts_of(event))
            memory_.write(range.offset, {bytes, range.length});
        return;
    }
    if (!std::exchange(has_content_, true)) shape_ = memory_.view().checksum(0);
    if (event.kind == Event::Kind::print) return print(event.bytes);
    sector_bytes_ = event.sector_bytes;
    medium_.act_as(event.thread);
    has_instructions_ = has_instructions_ || event.is_instruction;
    const Site place = place_of(event.text);
    if (event.is_untraced) untraced_places_.insert(place);
    if (event.is_of_library) library_places_.insert(place);
    if (event.kind == Event::Kind::store) apply_store(event, place);
    // Plain stores are seen at the next call, so they may precede the output that came with them.
    if (printed_ > 0) promised_at_.try_emplace(printed_, medium_.next_sequence());
    const Range range = event.ranges.empty() ? Range() : event.ranges[0];
    switch (event.kind) {
        case Event::Kind::flush: return apply_flush(event, place);
        case Event::Kind::fence: medium_.fence(place); return note(Trace::Kind::fence, {}, place);
        case Event::Kind::sync:
            (void)medium_.sync(place, memory_.bytes().data() + range.offset, range.length);
            return note(Trace::Kind::sync, {}, place);
        case Event::Kind::begin: note(Trace::Kind::begin, {}, place); break;
        case Event::Kind::acknowledge:
            note(Trace::Kind::acknowledge, {}, place);
            acknowledge(event.number);
            break;
        default:
            if (event.kind != Event::Kind::end || event.number == 0) return;
    }
    crash_point(event.text);
}

void MappedModel::apply_flush(const Event& event, Site place) {
    const Range range = event.ranges.at(0);
    if (event.makes_durable()) {
        line_of_clflush_ = range.offset / kLineBytes;
        medium_.flush_in_order(place, memory_.bytes().data() + range.offset);
        line_of_clflush_.reset();
    } else {
        medium_.flush(place, memory_.bytes().data() + range.offset, range.length);
        if (has_instructions_)
            flushes_.add(medium_.pending(), range.offset, range.length, medium_.next_sequence(),
                         place);
    }
    note(Trace::Kind::flush, {range}, place);
}

std::string MappedModel::what_is_missing(const explain::Finding& finding) const {
    if (!has_instructions_) return "";
    return flushes_.what_is_missing(finding, medium_,
                                    [this](Site place) { return text_of(place); });
}

// The shape omits it, because the same workload may print at another moment.
void MappedModel::print(std::string_view bytes) {
    constexpr size_t kShownMax = 400;
    printed_ += bytes.size();
    ++acknowledgements_;
    flushes_.note_acknowledgement(medium_.next_sequence());
    if (!trace_ || bytes.empty()) return;
    bytes.remove_prefix(bytes.size() - std::min(bytes.size(), kShownMax));
    std::string text;
    std::istringstream lines{std::string(bytes)};
    for (std::string line; std::getline(lines, line);)
        text += (text.empty() ? "" : "\n") + printable(line);
    trace_->add(Trace::Kind::print, text.empty() ? "(an empty line)" : text, {}, medium_.pending(),
                domain());
}

MappedModel::Range MappedModel::whole_sectors(Range range) const {
    if (sector_bytes_ < kLineBytes) return range;
    const uint64_t first = range.offset / sector_bytes_;
    const uint64_t last = (range.offset + range.length - 1) / sector_bytes_;
    return {first * sector_bytes_, (last - first + 1) * sector_bytes_};
}

void MappedModel::apply_store(const Event& event, Site place) {
    std::vector<Part> parts = parts_of(event);
    for (const uint64_t word : event.unadded_words) unadded_.emplace(word, write_starts_.size());
    write_starts_.push_back(medium_.next_sequence());
    const std::string_view name = without_own_caller(event.text);
    lines_stored_ = crc32c(lines_stored_, name.data(), name.size());
    values_stored_ = crc32c(values_stored_, event.bytes.data(), event.bytes.size());
    for (const Range& range : event.ranges) {
        for (uint64_t line = range.offset / kLineBytes;
             line * kLineBytes < range.offset + range.length; ++line)
            lines_stored_ = crc32c(lines_stored_, &line, sizeof line);
        values_stored_ = crc32c(values_stored_, &range, sizeof range);
    }
    const auto kind = static_cast<Unit::Kind>(event.number);
    if (!fix_ || event.text != fix_->where) return store(parts, kind, place);
    const auto precedes_fix = [&](const Part& part) {
        const Range lines = whole_sectors(part.range);
        const auto after = fix_->lines_after.lower_bound(lines.offset / kLineBytes);
        return after == fix_->lines_after.end() ||
               *after * kLineBytes >= lines.offset + lines.length;
    };
    const auto later = std::stable_partition(parts.begin(), parts.end(), precedes_fix);
    store({parts.begin(), later}, kind, place);
    insert_fix({parts.begin(), later}, place);
    if (later != parts.end()) store({later, parts.end()}, kind, place);
}

void MappedModel::store(std::span<const Part> parts, Unit::Kind kind, Site place) {
    std::vector<Range> ranges;
    for (const auto& [range, bytes] : parts) {
        ranges.push_back(range);
        memory_.add_pages(range.offset, range.length);
        std::byte* to = memory_.bytes().data() + range.offset;
        if (kind == Unit::Kind::non_temporal) {
            medium_.copy_nt(place, to, bytes, range.length);
        } else if (kind == Unit::Kind::word &&
                   (has_instructions_ || range.length == sizeof(uint64_t))) {
            medium_.copy_whole(place, to, bytes, range.length);
        } else {
            medium_.copy(place, to, bytes, range.length);
        }
    }
    note(Trace::Kind::store, ranges, place);
}

void MappedModel::insert_fix(std::span<const Part> parts, Site place) {
    has_inserted_fix_ = is_inserting_ = true;
    for (const Part& part : parts) {
        const Range range = whole_sectors(part.range);
        if (domain() == Domain::page)
            (void)medium_.sync(place, memory_.bytes().data() + range.offset, range.length);
        else
            medium_.flush(place, memory_.bytes().data() + range.offset, range.length);
    }
    if (domain() != Domain::page) medium_.fence(place);
    is_inserting_ = false;
}

void MappedModel::acknowledge(uint64_t operation) {
    ++acknowledgements_;
    promised_at_[operation] = medium_.next_sequence();
    for (const auto& [line, pending] : medium_.pending()) {
        const Site newest = pending.units.back().site;
        if (domain() == Domain::page)
            ++remarks_[{"acknowledged but not synced", newest}];
        else if (domain() == Domain::byte)
            ++remarks_[{"acknowledged without a fence", newest}];
        else if (const Unit* unit = pending.unflushed(sim::current_thread()))
            ++remarks_[{"acknowledged but not flushed", unit->site}];
        else
            ++remarks_[{"acknowledged and flushed but not fenced", newest}];
    }
}

void MappedModel::note(Trace::Kind kind, const std::vector<Range>& ranges, Site place) {
    const std::string& text = text_of(place);
    std::vector<uint64_t> lines;
    shape_ = crc32c(shape_, &kind, sizeof kind);
    const std::string_view name = without_own_caller(text);
    shape_ = crc32c(shape_, name.data(), name.size());
    for (const Range& range : ranges) {
        shape_ = crc32c(shape_, &range, sizeof range);
        if (trace_) add_lines_with_data(memory_.view().pages(), range, lines);
    }
    if (trace_) trace_->add(kind, text, std::move(lines), medium_.pending(), domain());
}

void MappedModel::crash_point(const std::string& where) {
    const Activity activity(medium_.counts().stores, acknowledgements_);
    if (!is_inserting_ && std::exchange(at_last_own_point_, activity) != activity) {
        trail_.lines.push_back(lines_stored_);
        trail_.values.push_back(values_stored_);
    }
    if (std::exchange(at_last_point_, activity) == activity) return;
    ++crash_points_;
    on_crash_point_(where);
}

const sim::PendingLines& MappedModel::pending_for(sim::Image& image) {
    const bool has_sectors = sector_bytes_ >= kLineBytes;
    if (has_sectors) sectors_ = sim::by_sectors(medium_.pending(), sector_bytes_, write_starts_);
    image.use_pages(&memory_.view().pages());
    image.use_sectors(has_sectors ? &sectors_.sectors : nullptr);
    return has_sectors ? sectors_.proxies : medium_.pending();
}

sim::PendingLines MappedModel::settling_lines() const {
    sim::PendingLines lines;
    if (sector_bytes_ >= kLineBytes) return lines;
    for (const auto& [line, stores] : medium_.pending()) {
        const bool awaits_fence =
            !stores.flushed.empty() ||
            std::ranges::count(stores.units, Unit::Kind::non_temporal, &Unit::kind) != 0;
        if (line_of_clflush_ ? line == *line_of_clflush_ : awaits_fence)
            lines.emplace(line, stores);
    }
    return lines;
}

bool MappedModel::is_unadded(const explain::Finding::Store& store) const {
    const auto later = std::ranges::upper_bound(write_starts_, store.sequence);
    return unadded_.contains({store.offset / 8, later - write_starts_.begin() - 1});
}

bool MappedModel::was_promised_before(uint64_t promise,
                                      const explain::Finding::Store& store) const {
    const auto at = promised_at_.lower_bound(promise);
    return at != promised_at_.end() && at->second <= store.sequence;
}

std::vector<Remark> MappedModel::remarks() const {
    std::vector<Remark> all;
    all.reserve(remarks_.size());
    for (const auto& [rule, times] : remarks_)
        all.push_back({std::string(rule.first), text_of(rule.second), times});
    const auto add = [&](const char* rule, const std::map<Site, uint64_t>& places) {
        for (const auto& [place, times] : places)
            if (!library_places_.contains(place)) all.push_back({rule, text_of(place), times});
    };
    const sim::CrashMedium::Counts& counts = medium_.counts();
    add("cached and non-temporal stores pending on one line", counts.mixed);
    add("redundant flush of clean cache lines", counts.idle_flushes);
    add(domain() == Domain::page ? "redundant sync" : "redundant fence", counts.idle_fences);
    if (counts.fences == 0) all.push_back({if_nothing_forces_, "", 1});
    return all;
}

}  // namespace cinnabar::crash
