// A file that code of others maps and stores to, as a region: which addresses are its, what was
// stored there since the last such call, and from where such a call came.
#pragma once

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "crashkit/mapped/record/candidate_files.hpp"
#include "crashkit/mapped/record/hooked_stores.hpp"
#include "crashkit/mapped/record/kept_file.hpp"
#include "crashkit/mapped/record/recorder.hpp"
#include "crashkit/mapped/record/store_tracer.hpp"

namespace cinnabar::crash {

class Foreign {
  public:
    // Before the workload. What the file holds when it is mapped first is durable; where the caller
    // has mapped it already, what it holds now. A folder stands for the first file in it that is
    // found in a mapping; one that was there before is refused.
    // With a tracer, all threads are recorded, and each call here needs the RecordingLock.
    Foreign(const std::string& path, Recorder& recorder, StoreTracer* tracer = nullptr);
    Foreign(const Foreign&) = delete;
    Foreign& operator=(const Foreign&) = delete;
    ~Foreign();

    // The one that this process watches; nullptr: none. (In interpose.cpp, so that who watches one
    // has libpmem's functions, msync and mmap replaced.)
    static Foreign* watched();
    static void watch(Foreign* foreign);
    // Other threads may be in such a call for one that was watched before; when this returns, none
    // is.
    static void wait_for_visitors();
    // Calls `map`, and shows the mapping to the watched one. It does that once if such calls nest.
    static void* map_with(decltype(&::mmap) map, void* at, size_t length, int prot, int flags,
                          int file, off_t offset);
    // Calls `use` if a file is being recorded, and the calling thread is the recorded one.
    static void with_recorder(const std::function<void(Recorder&)>& use);

    struct Listener {
        // Asked once the file is found, before anything of it is recorded: false, and the mapping
        // is misuse, since another process records it.
        std::function<bool()> claim = {};
        // Called in a process that this one forks later, where that makes something of the file
        // durable.
        std::function<void()> on_child = {};
        std::function<void(int file)> on_mapping = {};  // It follows note_mapping().
    };
    void listen(Listener listener) { listener_ = std::move(listener); }
    CandidateFiles& candidates() { return candidates_; }
    Recorder& recorder() { return recorder_; }
    StoreTracer* tracer() { return tracer_; }
    // Whether it is a mapping of the tested file, or of one that may become that.
    bool concerns(const ProcessMapping& mapping) const;
    // Treats the file as one on a disk with such sectors, until the workload flushes, fences or
    // copies with libpmem. Without this call, it tears by words from the start.
    void set_sector_bytes(uint64_t bytes) { sector_bytes_ = bytes; }
    // Is the address in a shared mapping of the file? The first that is begins the recording, of
    // the first thread that makes durable what lies there, or stores it. Any thread may ask, and
    // waits for nothing that the recorded one does.
    bool holds(const void* address) { return is_in_file(address, true); }
    // Like holds(), for a descriptor. It is false until the file has had a writable mapping.
    bool holds_file(int file);
    // The same of a call that does neither.
    bool maps(const void* address) { return is_in_file(address, false); }
    // Around what is recorded, by the thread of holds(). False: it may not any more.
    bool enter();
    void leave() { --recording_; }
    // A shared mapping was made that may be stored to, of whatever file. From any thread.
    void note_mapping(int file, const void* at);
    // The workload ends in this thread, whichever it was that stored: from now on nothing of others
    // is recorded. One that stands still in a recording is misuse. And it has ended.
    void adopt();
    void end();
    bool found() const { return is_found_; }
    // FileBefore's mark of what the file held when it was mapped first; nothing: it was not.
    const std::string& began_with() const { return began_with_; }
    const std::string& mapped_path() const { return mapped_path_; }
    bool active() const { return found() && !given_up_; }
    // The recorder has been given the misuse or the error.
    bool has_given_up() const { return given_up_; }

    // For a thread that has entered; `at`, here and below, was found by holds(). For a range behind
    // the file's end nothing is done.
    void flush(const Call& call, const void* at, size_t length);
    void fence(const Call& call);
    // Makes the whole file durable, whether it was changed through a mapping or by write(2).
    void sync_file(const Call& call);
    // The caller has stored there since: lines past the caches, or all of it through them, and then
    // flushed or not.
    void before_store(const Call& call);
    void after_store(const Call& call, const void* at, size_t length, bool past_caches,
                     bool flushed);

  private:
    using Mapping = ProcessMapping;
    struct Part {  // of the file
        uint64_t begin = 0;
        uint64_t end = 0;
    };

    void note_child(const void* address) const;
    bool take(const Mapping& mapping, bool is_touched);
    bool attach(const Mapping& mapping);
    bool is_in_file(const void* address, bool is_touched);
    bool is_of_file(const Mapping& mapping, bool is_touched);
    std::string replaced() const;
    bool is_there();
    void see_plain_stores();
    void give_up(const std::string& why);
    bool fail(const Error& error);
    const std::string& place(const Call& call);
    std::vector<Part> parts_of(const void* at, size_t length) const;
    Part part_in(const Mapping& mapping, uintptr_t begin, uintptr_t end) const;
    void store_part(Part part, bool past_caches, bool flushed, const std::string& place);
    void record(Part part, Recorder::Kind kind, bool flushed, const std::string& place);

    const pid_t process_ = ::getpid();  // children are other workloads
    const std::string given_path_;
    CandidateFiles candidates_;
    std::string began_with_;
    uint64_t sector_bytes_ = 0;
    Listener listener_;
    Recorder& recorder_;
    StoreTracer* const tracer_;
    // Held by who changes what stands below, while no thread owns the recorder.
    std::mutex unowned_;
    std::atomic<bool> is_over_ = false;
    std::atomic<int> recording_ = 0;
    std::atomic<bool> is_found_ = false;  // of the next two all is known
    std::string mapped_path_;             // as the map of the process has it
    std::string device_and_inode_;
    std::optional<Mapping> mapping_;      // where the file was last seen
    uint64_t mapping_changes_ = 0;        // The tracer's count at that time.
    std::optional<HookedStores> hooked_;  // stores to it there, of hooked code
    std::span<const std::byte> seen_plainly_;
    std::span<std::byte> view_;  // our own mapping of it, whatever the workload unmaps
    std::optional<KeptFile> file_;
    struct stat status_ = {};  // as it was attached
    std::atomic<bool> given_up_ = false;
    CallPlaces places_{tracer_ != nullptr};
};

}  // namespace cinnabar::crash
