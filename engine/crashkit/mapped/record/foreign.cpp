#include "crashkit/mapped/record/foreign.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstring>

#include "crashkit/mapped/record/file_before.hpp"
#include "format/layout.hpp"

namespace cinnabar::crash {

namespace {

using format::kPageBytes;
constexpr std::chrono::minutes kRecordingMax(10);  // with all images of a crash point

// In this thread: a handler may call what it interrupts.
class WithoutSignals {
  public:
    WithoutSignals() {
        sigset_t all;
        ::sigfillset(&all);
        ::pthread_sigmask(SIG_SETMASK, &all, &before_);
    }
    ~WithoutSignals() { ::pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
    WithoutSignals(const WithoutSignals&) = delete;
    WithoutSignals& operator=(const WithoutSignals&) = delete;

  private:
    sigset_t before_ = {};
};

}  // namespace

Foreign::Foreign(const std::string& path, Recorder& recorder, StoreTracer* tracer)
    : given_path_(path), candidates_(path), recorder_(recorder), tracer_(tracer) {
    if (tracer != nullptr) recorder.follow_all_threads();
}

void Foreign::note_mapping(int file, const void* at) {
    if (::getpid() == process_ && !found()) candidates_.note_mapping(file, at);
    if (listener_.on_mapping) listener_.on_mapping(file);
}

Foreign::~Foreign() {
    if (!view_.empty()) ::munmap(view_.data(), view_.size());
}

// Of any thread: what is asked of a file that is found does not change any more.
bool Foreign::concerns(const Mapping& mapping) const {
    if (!found()) return candidates_.includes(mapping.path);
    return mapping.device_and_inode == device_and_inode_ || mapping.path == mapped_path_;
}

bool Foreign::is_in_file(const void* address, bool is_touched) {
    if (::getpid() != process_) return note_child(address), false;
    if (given_up_ || is_over_) return false;
    if (tracer_ != nullptr && tracer_->offset_of(address, 1)) {
        mapping_.reset();
        return recorder_.is_owner();
    }
    // Asking the kernel is slow. Without a tracer, the file may have been unmapped unnoticed.
    const auto changes = tracer_ != nullptr ? tracer_->mapping_changes() : std::nullopt;
    const auto at = reinterpret_cast<uintptr_t>(address);
    if (changes && std::exchange(mapping_changes_, *changes) != *changes) mapping_.reset();
    const bool is_known = changes && mapping_ && mapping_->begin <= at && at < mapping_->end;
    const auto mapping = is_known ? mapping_ : shared_mapping_of(address);
    return mapping && is_of_file(*mapping, is_touched);
}

// The first mapping identifies the file, even if the workload has unmapped it since.
bool Foreign::holds_file(int file) {
    struct stat status = {};
    if (::fstat(file, &status) != 0) return false;
    if (::getpid() != process_) {
        if (found() && listener_.on_child && os::is_same_file(status, status_))
            listener_.on_child();
        return false;
    }
    if (given_up_ || is_over_) return false;
    const auto mapping = candidates_.first_mapping(status);
    const bool is_held = mapping && is_of_file(*mapping, true);
    if (tracer_ != nullptr) mapping_.reset();
    return is_held;
}

bool Foreign::is_of_file(const Mapping& mapping, bool is_touched) {
    if (!concerns(mapping)) return false;
    if (found() && recorder_.is_owned()) return take(mapping, is_touched);
    const WithoutSignals alone;
    const std::lock_guard locked(unowned_);
    if (given_up_ || is_over_ || !concerns(mapping)) return false;
    if (found() && !(is_touched ? recorder_.is_owner() : recorder_.may_be_owner())) return false;
    return take(mapping, is_touched);
}

bool Foreign::take(const Mapping& mapping, bool is_touched) {
    if (!found() && !attach(mapping)) return false;
    if (mapping.device_and_inode != device_and_inode_) return give_up(replaced()), false;
    mapping_ = mapping;
    if (!is_there() || (is_touched && !recorder_.is_owner())) return false;
    if (sim::hooked()) see_plain_stores();
    return true;
}

bool Foreign::enter() {
    ++recording_;
    if (active() && !is_over_ && recorder_.is_owned()) return true;
    leave();
    return false;
}

// What was stored to the file itself is known up to here.
std::string Foreign::replaced() const {
    return "another file replaced '" + mapped_path_ +
           "' after it was mapped, and stores to that file are not traced: test each file in a "
           "separate run";
}

void Foreign::adopt() {
    is_over_ = true;
    if (!active()) return;
    // This one may itself be amidst a recording, and end by a signal's handler.
    const auto end = std::chrono::steady_clock::now() + kRecordingMax;
    const auto is_held = [&] { return recording_ != 0 && !recorder_.is_owned(); };
    while (is_held() && std::chrono::steady_clock::now() < end) ::usleep(100);
    if (is_held())
        return give_up(
            "a thread of the workload is blocked in a call, so the stores since the last crash "
            "point were not tested");
    recorder_.adopt();
}

// Where that was done behind the last call that is seen, or by write(2) alone.
void Foreign::end() {
    if (!active() || candidates_.is_in_memory()) return;
    if (const auto now = os::status_of(mapped_path_); now && !os::is_same_file(now, status_))
        give_up(replaced());
}

// As far as the mapping holds the file.
void Foreign::see_plain_stores() {
    const auto* begin = reinterpret_cast<const std::byte*>(mapping_->begin);
    const Part part = part_in(*mapping_, mapping_->begin, mapping_->end);
    const std::span seen(begin, part.end - part.begin);
    if (seen.data() == seen_plainly_.data() && seen.size() == seen_plainly_.size()) return;
    seen_plainly_ = seen;
    hooked_.reset();
    if (!seen.empty()) hooked_.emplace(seen, mapping_->offset, recorder_);
}

void Foreign::note_child(const void* address) const {
    if (!found() || !listener_.on_child) return;
    if (const auto mapping = shared_mapping_of(address); mapping && concerns(*mapping))
        listener_.on_child();
}

bool Foreign::attach(const Mapping& mapping) {
    if (listener_.claim && !listener_.claim())
        return give_up("another program has the file mapped at the same time"), false;
    if (candidates_.was_in_directory(mapping.path)) {
        give_up("'" + mapping.path +
                "' was in the directory before the workload started, so its initial contents " +
                "are unknown: remove it, or name the file itself instead of its directory");
        return false;
    }
    mapped_path_ = mapping.path;
    device_and_inode_ = mapping.device_and_inode;
    const int file = file_.emplace(candidates_.openable(mapping.path), O_RDONLY).get();
    if (file < 0 || ::fstat(file, &status_) != 0)
        return fail(
            {Errc::io, "'" + mapping.path + "' cannot be opened: " + std::strerror(errno), {}, {}});
    auto before = candidates_.take_first_content(status_, mapping.path);
    if (!before && before.error().code == Errc::io) return fail(before.error());
    if (!before) return give_up(before.error().message), false;
    began_with_ = FileBefore::mark_of(given_path_, (*before)->view());
    const size_t bytes = static_cast<size_t>(status_.st_size);
    if (bytes == 0 || bytes % kPageBytes != 0) {
        give_up("'" + mapping.path + "' has " + std::to_string(bytes) +
                " bytes, which is not a multiple of 4096");
        return false;
    }
    void* view = ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, file, 0);
    if (view == MAP_FAILED)
        return fail(
            {Errc::io, "'" + mapping.path + "' cannot be mapped: " + std::strerror(errno), {}, {}});
    view_ = {static_cast<std::byte*>(view), bytes};
    recorder_.find_data_with([this] { return sim::data_pages_of(file_->get(), view_.size()); });
    recorder_.tear_by(sector_bytes_);
    recorder_.disown();
    recorder_.read_while([this] {
        return active() && recorder_.is_owner() && (recorder_.knows_all_stores() || is_there());
    });
    recorder_.attach(view_, (*before)->view(), Domain::cache_line,
                     tracer_ != nullptr
                         ? "no fence and no msync made anything durable"
                         : "no libpmem call or msync made anything durable, so all stores count as "
                           "unflushed; inline flush instructions are traced only by `cinnabar "
                           "crash run`");
    is_found_ = true;
    return true;
}

// Not where a part of the view has lost its file.
bool Foreign::is_there() {
    if (file_->get() < 0)
        give_up(
            "the file was removed or renamed, and the program closed a descriptor that it did not "
            "open");
    else if (file_->size() != view_.size())
        give_up("the file size changed during the workload, which is not modelled");
    return !given_up_;
}

bool Foreign::fail(const Error& error) {
    given_up_ = true;
    recorder_.fail(error);
    return false;
}

void Foreign::give_up(const std::string& why) {
    given_up_ = true;
    recorder_.misuse(why);
}

// Every recorded call passes here. Only msync and fsync make a file on a disk durable.
const std::string& Foreign::place(const Call& call) {
    if (!call.is_sync()) recorder_.tear_by(sizeof(uint64_t));
    const auto& [where, is_of_library] = places_.of(call);
    if (is_of_library) recorder_.note_library_call(where);
    if (tracer_ != nullptr) tracer_->before_call(call, where);
    return where;
}

// What lies in other mappings behind the first one may be another place of the file, or none.
std::vector<Foreign::Part> Foreign::parts_of(const void* at, size_t length) const {
    const auto begin = reinterpret_cast<uintptr_t>(at);
    const uintptr_t end = begin + std::min<uintptr_t>(length, UINTPTR_MAX - begin);
    if (const auto offset = tracer_ != nullptr ? tracer_->offset_of(at, length) : std::nullopt)
        return {{*offset, *offset + length}};
    if (mapping_ && mapping_->begin <= begin && end <= mapping_->end)
        return {part_in(*mapping_, begin, end)};
    std::vector<Part> parts;
    for (const Mapping& mapping : shared_mappings_in(begin, end)) {
        if (mapping.device_and_inode != device_and_inode_) continue;
        const Part part =
            part_in(mapping, std::max(begin, mapping.begin), std::min(end, mapping.end));
        if (!parts.empty() && parts.back().end == part.begin)
            parts.back().end = part.end;
        else
            parts.push_back(part);
    }
    return parts;
}

// As far as the file goes.
Foreign::Part Foreign::part_in(const Mapping& mapping, uintptr_t begin, uintptr_t end) const {
    const uint64_t first = begin - mapping.begin + mapping.offset;
    return {std::min<uint64_t>(first, view_.size()),
            std::min<uint64_t>(first + (end - begin), view_.size())};
}

void Foreign::flush(const Call& call, const void* at, size_t length) {
    const std::string& where = place(call);
    for (const Part& part : parts_of(at, length))
        recorder_.flush(part.begin, part.end - part.begin, where);
}

void Foreign::fence(const Call& call) {
    recorder_.fence(place(call));
}

void Foreign::sync_file(const Call& call) {
    const std::string& where = place(call);
    recorder_.flush(0, view_.size(), where);
    recorder_.fence(where);
}

void Foreign::before_store(const Call& call) {
    recorder_.notice(place(call));
}

void Foreign::after_store(const Call& call, const void* at, size_t length, bool past_caches,
                          bool flushed) {
    const std::string& where = place(call);
    for (const Part& part : parts_of(at, length)) store_part(part, past_caches, flushed, where);
}

// What is not a whole line goes through the caches in any case.
void Foreign::store_part(Part part, bool past_caches, bool flushed, const std::string& place) {
    using Kind = Recorder::Kind;
    const uint64_t first = (part.begin + sim::kLineBytes - 1) / sim::kLineBytes * sim::kLineBytes;
    const uint64_t last = part.end / sim::kLineBytes * sim::kLineBytes;
    if (!past_caches || first >= last) return record(part, Kind::bag, flushed, place);
    record({part.begin, first}, Kind::bag, flushed, place);
    record({first, last}, Kind::non_temporal, false, place);
    record({last, part.end}, Kind::bag, flushed, place);
}

void Foreign::record(Part part, Recorder::Kind kind, bool flushed, const std::string& place) {
    if (part.end <= part.begin) return;
    recorder_.stored(part.begin, part.end - part.begin, kind, place);
    if (flushed) recorder_.flush(part.begin, part.end - part.begin, place);
}

}  // namespace cinnabar::crash
