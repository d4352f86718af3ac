#include "crashkit/crash/foreign.hpp"

#include <execinfo.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "crashkit/crash/code_place.hpp"
#include "crashkit/crash/file_before.hpp"
#include "crashkit/explain/image_file.hpp"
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

// The caller, and where that is a library of PMDK's, who called it.
std::string text_of(std::vector<void*>::const_iterator frame,
                    std::vector<void*>::const_iterator end) {
    std::string text;
    for (; frame != end; ++frame) {
        const CodePlace one = code_place(*frame);
        if (one.object.starts_with("libcinnabar_crash_preload")) continue;  // a wrapper
        const bool library = one.object.starts_with("libpmem");
        const std::string name = one.function.empty() || !one.source.empty()
                                     ? one.text()
                                     : one.object + " (" + one.function + ")";
        if (text.empty() || !library) text += (text.empty() ? " by " : ", for ") + name;
        if (!library) break;
    }
    return text;
}

}  // namespace

Foreign::Foreign(const std::string& path, Recorder& recorder)
    : given_path_(path), recorder_(recorder) {
    std::error_code ignored, nameless;
    path_ = without_links(path);
    is_folder_ = std::filesystem::is_directory(path_, ignored);
    // A file in memory, by its number: what the map of the process calls it leads nowhere.
    const auto link = std::filesystem::read_symlink(path, nameless);
    if (!nameless && link.native().starts_with("/memfd:")) {
        path_ = link;
        number_path_ = path;
    }
    if (std::filesystem::is_regular_file(openable(path_), ignored)) {
        before_ = explain::read_file(os::File::open_quietly(openable(path_)));
        (void)::stat(openable(path_).c_str(), &status_before_);
    }
    note_mapped_before();
    if (!is_folder_) return;
    // What nobody may look into is nothing that the workload maps.
    using Walk = std::filesystem::recursive_directory_iterator;
    constexpr auto skip = std::filesystem::directory_options::skip_permission_denied;
    for (Walk at(path_, skip, ignored); !ignored && at != Walk(); at.increment(ignored))
        were_there_.insert(at->path().string());
}

// In the child no other thread is there; where one of the parent's was at this, it knows nothing.
Foreign::Foreign(const std::string& path, Recorder& recorder, const Foreign& of_parent)
    : Foreign(path, recorder) {
    if (!of_parent.noted_.try_lock()) return;
    held_ = of_parent.held_;
    first_mappings_ = of_parent.first_mappings_;
    mapped_elsewhere_ = of_parent.mapped_elsewhere_;
    mapped_elsewhere_next_ = of_parent.mapped_elsewhere_next_;
    of_parent.noted_.unlock();
}

// By whoever runs the workload: what that stores there is not forced, also where it is mapped once
// more.
void Foreign::note_mapped_before() {
    if (!before_) return;
    each_shared_mapping(0, UINTPTR_MAX, [&](const Mapping& mapping) {
        if (!mapping.is_writable || !is_named_ours(mapping)) return;
        const FileNumber number(status_before_.st_dev, status_before_.st_ino);
        held_[number] = before_;
        first_mappings_[number] = mapping;
    });
}

// Before anything is stored there. Once for each file, or what is stored and not forced counts as
// durable where it is mapped a second time. Called amidst whatever maps: it closes nothing, which
// would drop locks of the process, and takes no memory for files of others.
void Foreign::note_mapping(int file, const void* at) {
    static thread_local bool is_noting = false;
    struct stat status = {};
    if (is_noting || ::getpid() != process_ || found() || ::fstat(file, &status) != 0) return;
    const std::lock_guard locked(noted_);
    is_noting = true;
    const FileNumber number(status.st_dev, status.st_ino);
    if (!is_named_so(file)) {
        mapped_elsewhere_[mapped_elsewhere_next_++ % mapped_elsewhere_.size()] = number;
    } else if (!held_.contains(number)) {
        const int flags = ::fcntl(file, F_GETFL);
        ::fcntl(file, F_SETFL, flags & ~O_DIRECT);  // A direct read would need an aligned buffer.
        try {
            held_[number] = explain::read_file({file, {}});
        } catch (const std::bad_alloc&) {
            held_[number].reset();
        }
        ::fcntl(file, F_SETFL, flags);
        if (const auto mapping = mapping_of(at)) first_mappings_[number] = *mapping;
    }
    is_noting = false;
}

bool Foreign::is_named_so(int file) const {
    char link[48], name[4096];
    std::snprintf(link, sizeof link, "/proc/thread-self/fd/%d", file);
    const ssize_t length = ::readlink(link, name, sizeof name);
    const std::string_view path(name, static_cast<size_t>(std::max<ssize_t>(length, 0)));
    if (!is_folder_) return path == path_;
    return path.starts_with(path_) && path.substr(path_.size()).starts_with('/');
}

// What it held when it was mapped first; of a mapping that was not seen, what it held before the
// workload, or zeros where it is another file. Nothing: that is not known.
std::optional<std::string> Foreign::held_at_first(const std::string& name) {
    const std::lock_guard locked(noted_);
    const FileNumber number(status_.st_dev, status_.st_ino);
    if (const auto noted = held_.find(number); noted != held_.end()) {
        if (!noted->second)
            fail({Errc::io, "out of memory for the initial contents of '" + name + "'", {}, {}});
        return std::move(noted->second);  // it is asked once
    }
    if (std::ranges::count(mapped_elsewhere_, number) == 0)
        return before_ && os::is_same_file(status_, status_before_) ? *before_ : "";
    give_up("'" + name + "' was renamed after it was mapped, so its earlier flushes and fences " +
            "were not traced: map it again after the rename");
    return std::nullopt;
}

Foreign::~Foreign() {
    if (!view_.empty()) ::munmap(view_.data(), view_.size());
}

// In this range. What is stored to a private one reaches no file.
template <class Look>
void Foreign::each_shared_mapping(uintptr_t begin, uintptr_t end, const Look& look) {
    std::ifstream maps("/proc/thread-self/maps");  // self's are gone with the main thread
    for (std::string line; std::getline(maps, line);) {
        Mapping mapping;
        char access[8] = {}, device[32] = {}, inode[32] = {};
        int path_at = 0;
        if (std::sscanf(line.c_str(), "%" SCNxPTR "-%" SCNxPTR " %7s %" SCNx64 " %31s %31s %n",
                        &mapping.begin, &mapping.end, access, &mapping.offset, device, inode,
                        &path_at) < 6)
            continue;
        if (mapping.begin >= end) return;  // they are sorted
        if (mapping.end <= begin || access[3] != 's') continue;
        mapping.is_writable = access[1] == 'w';
        mapping.device_and_inode = std::string(device) + " " + inode;
        mapping.path = line.substr(static_cast<size_t>(path_at));
        look(mapping);
    }
}

std::optional<Foreign::Mapping> Foreign::mapping_of(const void* address) {
    const auto wanted = reinterpret_cast<uintptr_t>(address);
    std::optional<Mapping> found;
    each_shared_mapping(wanted, wanted + 1, [&](const Mapping& mapping) { found = mapping; });
    return found;
}

// Of any thread: what is asked of a file that is found does not change any more.
bool Foreign::concerns(const Mapping& mapping) const {
    if (!found()) return is_named_ours(mapping);
    return mapping.device_and_inode == device_and_inode_ || mapping.path == mapped_path_;
}

bool Foreign::is_in_file(const void* address, bool is_touched) {
    if (::getpid() != process_) return note_child(address), false;
    if (given_up_ || is_over_) return false;
    // Asked anew each time: what was mapped here may be unmapped, and something else in its place.
    const auto mapping = mapping_of(address);
    return mapping && is_of_file(*mapping, is_touched);
}

// The first mapping identifies the file, even if the workload has unmapped it since.
bool Foreign::holds_file(int file) {
    struct stat status = {};
    if (::fstat(file, &status) != 0) return false;
    if (::getpid() != process_) {
        if (found() && child_call_ && os::is_same_file(status, status_)) child_call_();
        return false;
    }
    if (given_up_ || is_over_) return false;
    std::unique_lock locked(noted_);
    const auto noted = first_mappings_.find({status.st_dev, status.st_ino});
    if (noted == first_mappings_.end()) return false;
    const Mapping mapping = noted->second;
    locked.unlock();
    return is_of_file(mapping, true);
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
    if (!active() || !number_path_.empty()) return;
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
    if (!found() || !child_call_) return;
    if (const auto mapping = mapping_of(address); mapping && concerns(*mapping)) child_call_();
}

bool Foreign::attach(const Mapping& mapping) {
    if (claim_ && !claim_())
        return give_up("another program has the file mapped at the same time"), false;
    if (were_there_.contains(mapping.path)) {
        give_up("'" + mapping.path +
                "' was in the directory before the workload started, so its initial contents " +
                "are unknown: remove it, or name the file itself instead of its directory");
        return false;
    }
    mapped_path_ = mapping.path;
    device_and_inode_ = mapping.device_and_inode;
    const int file = file_.emplace(openable(mapping.path), O_RDONLY).get();
    if (file < 0 || ::fstat(file, &status_) != 0)
        return fail(
            {Errc::io, "'" + mapping.path + "' cannot be opened: " + std::strerror(errno), {}, {}});
    auto before = held_at_first(mapping.path);
    if (!before) return false;
    began_with_ = FileBefore::mark_of(given_path_, *before);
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
    before->resize(bytes);  // what was added since is zeros
    recorder_.tear_by(sector_bytes_);
    recorder_.disown();
    recorder_.read_while([this] { return active() && usable(); });
    recorder_.attach(
        view_, std::as_bytes(std::span(*before)), Domain::cache_line,
        "no libpmem call or msync made anything durable, so all stores count as unflushed; inline "
        "flush instructions are not traced: call pmem_persist instead");
    is_found_ = true;
    return true;
}

// Not for another thread.
bool Foreign::usable() {
    return recorder_.is_owner() && is_there();
}

// Not where a part of the view has lost its file.
bool Foreign::is_there() {
    const os::File file(file_->get(), {});
    if (file.descriptor() < 0)
        give_up(
            "the file was removed or renamed, and the program closed a descriptor that it did not "
            "open");
    else if (file.size() != view_.size())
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

const std::string& Foreign::place(const Call& call) {
    // Every recorded call passes here. Only msync and fsync make a file on a disk durable.
    if (!std::string_view(call.function).ends_with("sync")) recorder_.tear_by(sizeof(uint64_t));
    constexpr int frames_max = 24;
    std::vector<void*> frames(frames_max);
    frames.resize(static_cast<size_t>(::backtrace(frames.data(), frames_max)));
    const auto [known, is_new] = callers_.try_emplace(frames);
    if (is_new)
        known->second = call.function +
                        text_of(std::find(frames.begin(), frames.end(), call.from), frames.end());
    return known->second;
}

// What lies in other mappings behind the first one may be another place of the file, or none.
std::vector<Foreign::Part> Foreign::parts_of(const void* at, size_t length) const {
    const auto begin = reinterpret_cast<uintptr_t>(at);
    const uintptr_t end = begin + std::min<uintptr_t>(length, UINTPTR_MAX - begin);
    if (mapping_->begin <= begin && end <= mapping_->end) return {part_in(*mapping_, begin, end)};
    std::vector<Part> parts;
    each_shared_mapping(begin, end, [&](const Mapping& mapping) {
        if (mapping.device_and_inode != device_and_inode_) return;
        const Part part =
            part_in(mapping, std::max(begin, mapping.begin), std::min(end, mapping.end));
        if (!parts.empty() && parts.back().end == part.begin)
            parts.back().end = part.end;
        else
            parts.push_back(part);
    });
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
