#include "crashkit/crash/recorder.hpp"

#include <algorithm>
#include <array>
#include <cstring>

#include "base/check.hpp"
#include "crashkit/explain/replay.hpp"
#include "format/layout.hpp"

namespace cinnabar::crash {

using format::kPageBytes;
using sim::kLineBytes;

void Recorder::attach(std::span<const std::byte> memory, std::span<const std::byte> before,
                      Domain domain, const char* if_nothing_forces) {
    CNB_CHECK(!is_attached() && memory.size() == before.size() && memory.size() % kPageBytes == 0);
    seen_.assign(before.begin(), before.end());
    emit({.kind = Event::Kind::attach,
          .text = if_nothing_forces,
          .number = memory.size(),
          .domain = domain,
          .build = explain::build_of_program()});
    for (uint64_t offset = 0; offset < before.size(); offset += kPageBytes) {
        static constexpr std::array<char, kPageBytes> kZeros = {};
        const std::string_view page(reinterpret_cast<const char*>(&before[offset]), kPageBytes);
        if (page != std::string_view(kZeros.data(), kPageBytes))
            emit({Event::Kind::content, "", 0, {{offset, kPageBytes}}, std::string(page)});
    }
    memory_ = memory;
}

void Recorder::emit(Event event) {
    event.sector_bytes = sector_bytes_;
    sink_(event);
}

bool Recorder::notice(const std::string& place) {
    if (!is_seeing()) return false;
    if (before_notice_) before_notice_();
    if (std::vector<Range> changes = all_changes(); !changes.empty())
        store(std::move(changes), Kind::bag, "before " + place);
    return true;
}

std::vector<Recorder::Range> Recorder::all_changes() const {
    std::vector<Range> changes;
    for (uint64_t page = 0; page < memory_.size(); page += kPageBytes)
        if (std::memcmp(&seen_[page], &memory_[page], kPageBytes) != 0)
            find_changes({page, kPageBytes}, changes);
    return changes;
}

std::vector<uint64_t> Recorder::changed_words() const {
    std::vector<uint64_t> words;
    if (!is_seeing()) return words;
    for (const Range& range : all_changes())
        for (uint64_t at = range.offset; at < range.offset + range.length; at += 8)
            if (std::memcmp(&seen_[at], &memory_[at], 8) != 0) words.push_back(at / 8);
    return words;
}

void Recorder::find_changes(Range range, std::vector<Range>& changes) const {
    for (uint64_t line = range.offset / kLineBytes * kLineBytes; line < range.offset + range.length;
         line += kLineBytes) {
        const std::byte* now = &memory_[line];
        const std::byte* before = &seen_[line];
        size_t first = 0, end = kLineBytes;  // of the words that differ
        while (first < end && std::memcmp(now + first, before + first, 8) == 0) first += 8;
        while (first < end && std::memcmp(now + end - 8, before + end - 8, 8) == 0) end -= 8;
        if (first < end) changes.push_back({line + first, end - first});
    }
}

void Recorder::stored_plainly(uint64_t offset, size_t length, const std::string& place) {
    if (!is_seeing()) return;
    std::vector<Range> changes;
    find_changes({offset, length}, changes);
    if (!changes.empty()) store(std::move(changes), Kind::bag, place);
}

void Recorder::stored(uint64_t offset, size_t length, Kind kind, const std::string& place) {
    if (length == 0 || !is_seeing()) return;
    const uint64_t first = offset / 8 * 8;
    store({{first, (offset + length + 7) / 8 * 8 - first}}, kind, place);
}

void Recorder::store(std::vector<Range> words, Kind kind, const std::string& place) {
    std::string bytes;
    for (const auto& [offset, length] : words) {
        std::memcpy(&seen_[offset], &memory_[offset], length);
        bytes.append(reinterpret_cast<const char*>(&seen_[offset]), length);
    }
    emit({.kind = Event::Kind::store,
          .text = place,
          .number = static_cast<uint64_t>(kind),
          .ranges = std::move(words),
          .bytes = std::move(bytes),
          .unadded_words = transactions_.take_unadded()});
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
