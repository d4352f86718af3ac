// Crash tests of code that keeps its state in ordinary files: write, fsync, rename, shared
// mappings. The workload's system calls on one directory are recorded with ptrace, and the recovery
// runs on copies of the directory as a power failure could leave it. The fault models and the
// limits are in reference/CRASH_DIRECTORY_RULES.md. Link cinnabar::crash_directory.
//
// Threads and processes: the calls block, and the test runs in forked copies of the calling
// process: one for the oracle, one for the workload, and one for each recovery. None of them can
// change a variable of the caller. Other threads of the caller must hold no lock that the test
// needs. No process outlives the call.
//
// Durability: images, recordings and pages are not synced. After failing calls or restarts, the
// tested directory is put back and synced, even if the caller has been killed meanwhile.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/crash.hpp"
#include "cinnabar/result.hpp"

namespace cinnabar::crash {

enum class FileModel : uint8_t {
    posix,  // Only what was synced is certain to survive.
    ext4,   // The guarantees of ext4's ordered mode hold too.
};

// The calls that are made to fail, one in each further run of the workload. Such a run starts from
// the directory's initial content, which is written back into the directory. It may end with an
// error or an exception, but must not acknowledge what a crash can then lose.
struct FailingCalls {
    bool syncs = false;    // EIO and ENOSPC, also of synchronous writes; the data may vanish
    bool writes = false;   // ENOSPC, EIO, a short write and a full disk; fallocate and creation too
    bool renames = false;  // EIO and ENOSPC
    // If there are more failures to try, calls that look alike share these runs.
    uint64_t runs_max = 50;
    // The workload is killed before one of those calls, and restarted.
    bool kills = false;
    // The workload is restarted from up to runs_max crash images, as after a power failure, and
    // after each run with a failed call. The latter and a kill keep the page cache, so nothing
    // becomes durable. The history goes on, with the operations that the crash has interrupted, and
    // CINNABAR_RESTARTED is set. A restart that fails or throws is a violation.
    bool restarts = false;
    // The runs go on after a violation, and each cause is reported once.
    bool keeps_going = false;

    bool any() const { return syncs || writes || renames || kills; }
};

struct DirectoryOptions {
    FileModel model = FileModel::posix;
    // The unit that a disk writes atomically: a power of two from 8 to 65536.
    uint64_t sector_bytes = 512;
    // Every crash point is tested with nothing and with everything surviving. The other images get
    // this much time. Zero means ten times as long as those took, from 5 to 30 seconds. Crashes
    // during recovery get half as much again.
    std::chrono::milliseconds search_time_max{0};
    std::chrono::milliseconds workload_time_max{600'000};
    // The limit on the directory's initial data plus the recording, which are both held in memory.
    uint64_t bytes_max = uint64_t{4} << 30;
    // As for run(), but the memory limit counts private writable memory. Neither folder may contain
    // the tested directory or be inside it. The image folder gets "violation-N.dir" and
    // "cinnabar-recording*", which the next run there replaces.
    Options search = {.images_per_crash_point_max = 1000};
    // Called in the calling thread about ten times a second, with a line for people. If it returns
    // false, the run ends and reports what it has found, with Report::stopped set. It must not
    // throw.
    std::function<bool(const std::string& progress)> on_progress = {};
    // So many recoveries run at a time, from 1 to 256. Each finds its number, from 0, in the
    // environment variable CINNABAR_SLOT, and must derive its ports and outside files from it.
    uint32_t jobs = 1;
    // An acknowledgement counts from the reply, on a socket or pipe, that led to it.
    bool replies_acknowledge = true;
    FailingCalls failing_calls = {};
    // Searches the recording that an earlier run of this build left in the image folder. The
    // workload runs only for restarts, and need not be set otherwise.
    bool uses_recording = false;
    // Completes the four rounds of likely images and one pass of the deep search, within the limits
    // of `search` on images, and ignores search_time_max. The verdict then does not depend on the
    // machine's speed, unless the workload or a recovery reaches its own time limit.
    bool completes_rounds = false;
    // Known violations, each as its Violation::cause or bounded_cause, in which * stands for any
    // text. They go to Report::accepted, and end no search. An entry that would match every
    // violation is ignored, with a remark.
    std::vector<std::string> accepted = {};
    // Recoveries that hang do not end the search. Once it has found a violation, it ends when
    // search_time_max has passed in all, or at search.violations_max, which should be raised too.
    bool keeps_going = false;
};

// Runs test.workload in a traced process, and leaves the directory as its first run does. The
// workload may start threads and programs, but only its own process may use the history, one thread
// at a time. test.recover_file gets the path of a crashed copy, which it may change, and test.check
// judges the digest that it returns. The directory's content at the start counts as durable.
//
// If the workload uses a call that is not modelled, or its recorded calls do not reproduce the
// directory, the report has a violation of kind `misuse` and nothing is recovered. If it dies or
// hangs, Report::workload_end says so. Any other death of a process by SIGSEGV, SIGBUS or SIGFPE is
// a violation.
//
// Errors: invalid_argument (a function is missing, test.recover is set, an option is out of range,
// the directories overlap, the data exceeds bytes_max, the recovery writes through a link out of
// its copy, it fails without a crash both before and after the workload, parallel recoveries
// collide, failing calls could not restore the directory, the workload does not repeat its calls
// or cannot run twice, or the recording is of another build, directory or sector size); not_found
// (the directory or the recording does not exist, or the workload changed nothing); corrupt (the
// recording); io (the system forbids ptrace or seccomp, a file cannot be read or written, a
// recovery finds no space in its copy, or the oracle died).
Result<Report> run_directory(const std::string& directory, const Test& test,
                             const DirectoryOptions& options = {});

// Creates the directory `destination` as the crash that a violation's `replay` names left it. It is
// built from the recording in the image folder of that run, so the workload does not run again.
// Errors: invalid_argument (the token is malformed or belongs to another run or build);
// already_exists (the destination); not_found (there is no recording); corrupt; io.
Result<void> restore_directory(const std::string& image_folder, std::string_view replay,
                               const std::string& destination);

}  // namespace cinnabar::crash
