#include "crashkit/mapped/record/recorder.hpp"

#include <algorithm>
#include <cstring>

#include "base/check.hpp"
#include "crashkit/explain/replay.hpp"
#include "format/layout.hpp"

namespace cinnabar::crash {

using format::kPageBytes;
using sim::kLineBytes;

namespace {

thread_local bool thread_awaits_fence = false;

}  // namespace

void Recorder::attach(std::span<const std::byte> memory, const sim::SparseView& before,
                      Domain domain, const char* if_nothing_forces) {
    CNB_CHECK(!is_attached() && memory.size() % kPageBytes == 0);
    seen_ = sim::SparseBytes(memory.size());
    seen_.assign(before);
    emit({.kind = Event::Kind::attach,
          .text = if_nothing_forces,
          .number = memory.size(),
          .domain = domain,
          .build = explain::build_of_program()});
    seen_.view().for_each_page(seen_.view().pages(), [this](uint64_t offset, Bytes page) {
        if (sim::is_zero(page)) return;
        std::string bytes(reinterpret_cast<const char*>(page.data()), page.size());
        emit({Event::Kind::content, "", 0, {{offset, kPageBytes}}, std::move(bytes)});
    });
    memory_ = memory;
}

void Recorder::emit(Event event) {
    event.sector_bytes = sector_bytes_;
    event.is_of_library = library_calls_.contains(event.text);
    if (follows_all_threads_) event.thread = static_cast<uint32_t>(this_thread());
    const bool is_non_temporal =
        event.kind == Event::Kind::store && static_cast<Kind>(event.number) == Kind::non_temporal;
    if (is_non_temporal || (event.kind == Event::Kind::flush && !event.makes_durable()))
        thread_awaits_fence = true;
    if (event.kind == Event::Kind::fence) thread_awaits_fence = false;
    sink_(event);
}

bool Recorder::awaits_fence() {
    return thread_awaits_fence;
}

bool Recorder::notice(const std::string& place) {
    if (!is_seeing()) return false;
    if (before_notice_) before_notice_();
    if (knows_all_stores_) return true;
    if (std::vector<Range> changes = all_changes(memory_); !changes.empty())
        emit(take_untraced(std::move(changes), Kind::bag, place, memory_));
    return true;
}

bool Recorder::compare_with(std::span<const std::byte> image, const std::string& place, Kind kind) {
    const bool knew_all = std::exchange(knows_all_stores_, false);  // The file may have shrunk.
    std::vector<Range> changes = is_seeing() ? all_changes(image) : std::vector<Range>();
    knows_all_stores_ = knew_all;
    if (changes.empty()) return false;
    Event event = take_untraced(std::move(changes), kind, place, image);
    event.is_instruction = true;
    emit(std::move(event));
    return true;
}

// A non-temporal store counts even if it changes nothing, because it replaces a cached one.
void Recorder::instruction_stored(uint64_t offset, std::span<const std::byte> words, Kind kind,
                                  const std::string& place) {
    if (!is_seeing()) return;
    CNB_CHECK(offset % 8 == 0 && words.size() % 8 == 0 && offset + words.size() <= seen_.size());
    std::vector<Range> changes;
    if (kind == Kind::non_temporal)
        changes.push_back({offset, words.size()});
    else
        find_changes(offset, words, changes);
    if (changes.empty()) return;
    Event event = take_store(std::move(changes), kind, place, words, offset);
    event.is_instruction = true;
    emit(std::move(event));
}

void Recorder::flush_in_order(uint64_t offset, const std::string& place) {
    if (notice(place)) emit({Event::Kind::flush, place, 1, {{offset, 1}}});
}

std::vector<Recorder::Range> Recorder::all_changes(std::span<const std::byte> image) const {
    std::vector<Range> changes;
    const sim::SparseView now(image, data_pages());
    now.for_each_difference(
        seen_.view(), [&](uint64_t offset, Bytes page) { find_changes(offset, page, changes); });
    return changes;
}

// With several threads, it is unknown whose transaction a store belongs to.
std::vector<uint64_t> Recorder::changed_words() const {
    std::vector<uint64_t> words;
    if (!is_seeing() || knows_all_stores_ || threads_.size() > 1) return words;
    for (const Range& range : all_changes(memory_))
        for (uint64_t at = range.offset; at < range.offset + range.length; at += 8)
            if (std::memcmp(&seen_.bytes()[at], &memory_[at], 8) != 0) words.push_back(at / 8);
    return words;
}

void Recorder::find_changes(uint64_t offset, std::span<const std::byte> words,
                            std::vector<Range>& changes) const {
    const uint64_t limit = offset + words.size();
    for (uint64_t at = offset, next = 0; at < limit; at = next) {
        next = std::min(limit, (at / kLineBytes + 1) * kLineBytes);
        const std::byte* now = &words[at - offset];
        const std::byte* before = &seen_.bytes()[at];
        size_t first = 0, end = next - at;  // of the words that differ
        while (first < end && std::memcmp(now + first, before + first, 8) == 0) first += 8;
        while (first < end && std::memcmp(now + end - 8, before + end - 8, 8) == 0) end -= 8;
        if (first < end) changes.push_back({at + first, end - first});
    }
}

void Recorder::stored_plainly(uint64_t offset, size_t length, const std::string& place) {
    if (!is_seeing()) return;
    std::vector<Range> changes;
    for (uint64_t line = offset / kLineBytes; line * kLineBytes < offset + length; ++line)
        find_changes(line * kLineBytes, memory_.subspan(line * kLineBytes, kLineBytes), changes);
    if (!changes.empty()) store(std::move(changes), Kind::bag, place);
}

void Recorder::stored(uint64_t offset, size_t length, Kind kind, const std::string& place) {
    if (length == 0 || !is_seeing()) return;
    const uint64_t first = offset / 8 * 8;
    store({{first, (offset + length + 7) / 8 * 8 - first}}, kind, place);
}

void Recorder::store(std::vector<Range> words, Kind kind, const std::string& place) {
    emit(take_store(std::move(words), kind, place, memory_, 0));
}

Event Recorder::take_store(std::vector<Range> words, Kind kind, const std::string& place,
                           std::span<const std::byte> source, uint64_t base) {
    std::string bytes;
    for (const auto& [offset, length] : words) {
        seen_.write(offset, source.subspan(offset - base, length));
        bytes.append(reinterpret_cast<const char*>(&seen_.bytes()[offset]), length);
    }
    return {.kind = Event::Kind::store,
            .text = place,
            .number = static_cast<uint64_t>(kind),
            .ranges = std::move(words),
            .bytes = std::move(bytes),
            .unadded_words = transactions_.take_unadded()};
}

Event Recorder::take_untraced(std::vector<Range> words, Kind kind, const std::string& next_call,
                              std::span<const std::byte> image) {
    Event event = take_store(std::move(words), kind, "before " + next_call, image, 0);
    event.is_untraced = true;
    return event;
}

void Recorder::flush(uint64_t offset, size_t length, const std::string& place) {
    if (notice(place) && length > 0) emit({Event::Kind::flush, place, 0, {{offset, length}}});
}

void Recorder::fence(const std::string& place) {
    if (notice(place)) emit({Event::Kind::fence, place});
}

void Recorder::sync(uint64_t offset, size_t length, const std::string& place) {
    if (notice(place) && length > 0) emit({Event::Kind::sync, place, 0, {{offset, length}}});
}

void Recorder::begun(const std::string& place) {
    if (notice(place)) emit({Event::Kind::begin, place});
}

void Recorder::acknowledged(size_t operation, const std::string& place) {
    if (notice(place)) emit({Event::Kind::acknowledge, place, operation});
}

void Recorder::end() {
    const std::string place = "the end";
    emit({Event::Kind::end, place, notice(place) ? 1U : 0U});
    if (other_thread_) misuse("a second thread stored, flushed or fenced: it is not traced");
}

void Recorder::problem(ViolationKind kind, const std::string& what) {
    sink_({Event::Kind::problem, what, static_cast<uint64_t>(kind)});
}

void Recorder::fail(const Error& error) {
    sink_({Event::Kind::error, error.message, static_cast<uint64_t>(error.code)});
}

bool Recorder::is_owner() {
    if (::getpid() != process_) return false;
    if (follows_all_threads_) {
        threads_.insert(this_thread());
        return true;
    }
    uint64_t owner = 0;
    if (owner_.compare_exchange_strong(owner, this_thread()) || owner == this_thread()) return true;
    if (!is_adopted_) other_thread_ = true;
    return false;
}

uint64_t Recorder::this_thread() {
    static std::atomic<uint64_t> last = 0;
    static thread_local const uint64_t number = ++last;
    return number;
}

}  // namespace cinnabar::crash
