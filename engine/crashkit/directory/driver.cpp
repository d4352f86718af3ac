// Runs a directory test in a process of its own, the driver, because a tracer needs a process with
// one thread, no other children and its own signal mask. The caller relays progress and receives
// the report.
#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <bit>
#include <cstdio>
#include <filesystem>
#include <memory>

#include "crashkit/directory/recover/directory_image.hpp"
#include "crashkit/directory/run.hpp"
#include "crashkit/directory/search/examination.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/search/fields.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

void each_field(Violation& value, auto& each) {
    each(value.kind, value.what, value.crash_point, value.recovery_crash_point, value.where,
         value.operations, value.since, value.images, value.crash_points, value.replay, value.lost,
         value.survived, value.order, value.fix, value.image_file, value.page_file,
         value.not_written, value.source, value.cause, value.bounded_cause);
}
void each_field(Remark& value, auto& each) {
    each(value.rule, value.where, value.times);
}
void each_field(Report& value, auto& each) {
    each(value.violations, value.remarks, value.operations, value.crash_points,
         value.images_distinct, value.images_repeated, value.recoveries, value.recoveries_crashed,
         value.recovery_crash_points, value.recovery_images, value.recovery_not_tried_log10,
         value.recovery_seconds, value.states_log10, value.not_tried_log10, value.stopped,
         value.workload_end, value.seconds, value.images_per_s, value.rounds, value.failing_runs,
         value.accepted, value.unmatched, value.places, value.places_tried);
}

}  // namespace cinnabar::crash

namespace cinnabar::crash::directory {

namespace {

namespace fs = std::filesystem;

constexpr std::chrono::milliseconds kProgressEvery(100);
constexpr const char* kWorkFolder = "cinnabar-directory";
constexpr uint32_t kJobsMax = 256;

// The driver sends lines of progress. An empty line is followed by the length of the result, and
// the result.
[[noreturn]] void be_driver(const Places& places, Subject& subject, const DirectoryOptions& options,
                            pid_t parent, int caller,
                            const std::atomic<bool>& is_stopped) noexcept {
    auto told = std::chrono::steady_clock::now();
    bool is_orphan = false;
    Context context{places, options};
    context.goes_on = [&] {
        if (const auto now = std::chrono::steady_clock::now(); now - told >= kProgressEvery) {
            told = now;
            is_orphan = ::getppid() != parent;
            if (!is_orphan) write_all(caller, context.progress() + "\n");
        }
        return !is_stopped && !is_orphan;
    };
    const auto result = caught_any([&] { return run_here(context, subject); });
    if (::getppid() == parent) write_all(caller, "\n" + packed(packed(result)));
    std::fflush(nullptr);
    ::_exit(0);
}

// Until the driver has ended. The end of the pipe does not show that, because other threads of the
// caller may fork and so hold it open.
Result<Report> receive(pid_t driver, int pipe, const DirectoryOptions& options,
                       std::atomic<bool>& is_stopped) {
    std::string received, progress = "reading the directory";
    std::string buffer(size_t{64} << 10, '\0');
    int status = 0;
    for (bool has_ended = false; !has_ended;) {
        pollfd readable{pipe, POLLIN, 0};
        ::poll(&readable, 1, static_cast<int>(kProgressEvery.count()));
        const int patience = (readable.revents & POLLHUP) != 0 ? 0 : WNOHANG;
        has_ended = TEMP_FAILURE_RETRY(::waitpid(driver, &status, patience)) != 0;
        for (ssize_t length = 0; (length = ::read(pipe, buffer.data(), buffer.size())) > 0;)
            received.append(buffer, 0, static_cast<size_t>(length));
        for (size_t end = 0; (end = received.find('\n')) != received.npos && end > 0;) {
            progress = received.substr(0, end);
            received.erase(0, end + 1);
        }
        if (options.on_progress && !options.on_progress(progress)) is_stopped = true;
    }
    const std::string result =
        received.empty() ? "" : FieldReader{received.substr(1)}.next<std::string>();
    if (!result.empty() && WIFEXITED(status)) return FieldReader{result}.next<Result<Report>>();
    return fail(Errc::io,
                std::string("the process that runs the oracle ended without a report") +
                    (WIFSIGNALED(status) ? std::string(": ") + ::strsignal(WTERMSIG(status)) : ""));
}

Result<Report> run_in_driver(const Places& places, Subject& subject,
                             const DirectoryOptions& options) {
    void* shared = ::mmap(nullptr, sizeof(std::atomic<bool>), PROT_READ | PROT_WRITE,
                          MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) throw_system_error("cannot map memory");
    const std::shared_ptr<std::atomic<bool>> is_stopped(
        new (shared) std::atomic<bool>(false),
        [](void* at) { ::munmap(at, sizeof(std::atomic<bool>)); });
    std::array<int, 2> ends = {};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0) throw_system_error("cannot create a pipe");
    const os::Descriptor reading(ends[0]);
    os::Descriptor writing(ends[1]);
    ::fcntl(reading.get(), F_SETFL, O_NONBLOCK);
    std::fflush(nullptr);
    const pid_t caller = ::getpid(), driver = ::fork();
    if (driver < 0) throw_system_error("cannot start a process");
    if (driver == 0) {
        // After further runs it has to put the directory back first, and so ends by itself.
        if (!reruns_workload(options)) ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (::getppid() != caller) ::_exit(1);
        // The workload's processes must not seem to share memory.
        ::madvise(shared, sizeof(std::atomic<bool>), MADV_DONTFORK);
        be_driver(places, subject, options, caller, writing.get(), *is_stopped);
    }
    writing = os::Descriptor(-1);
    return receive(driver, reading.get(), options, *is_stopped);
}

void refuse_if(bool is_wrong, const std::string& message) {
    if (is_wrong) throw_error(Errc::invalid_argument, message);
}

void check_options(const DirectoryOptions& options) {
    refuse_if(!std::has_single_bit(options.sector_bytes) || options.sector_bytes < 8 ||
                  options.sector_bytes > 65536,
              "the sector size is " + std::to_string(options.sector_bytes) +
                  "; it must be a power of two from 8 to 65536");
    refuse_if(options.search.images_per_crash_point_max == 0 ||
                  options.search.violations_max == 0 ||
                  options.search.recovery_memory_bytes_max == 0 ||
                  options.search.recovery_time_max.count() <= 0 ||
                  options.workload_time_max.count() <= 0 || options.search_time_max.count() < 0,
              "the limits on images, violations, time and memory must be positive");
    refuse_if(options.jobs == 0 || options.jobs > kJobsMax,
              "the number of jobs must be from 1 to " + std::to_string(kJobsMax));
    refuse_if(options.failing_calls.runs_max == 0,
              "the limit on runs with a failing call must be positive");
    refuse_if(options.uses_recording && options.failing_calls.any(),
              "calls cannot be made to fail in a saved recording; run the workload instead");
    refuse_if(options.uses_recording && options.search.image_folder.empty(),
              "a saved recording needs the image folder of the run that made it");
}

std::string existing_directory(const std::string& path) {
    std::error_code error;
    const fs::path found = fs::canonical(path, error);
    if (error || !fs::is_directory(found, error))
        throw_error(Errc::not_found, in_quotes(path) + " is not a directory; create it first");
    return found;
}

std::string apart_from(const std::string& tested, const std::string& path, const char* use) {
    std::string folder = existing_directory(path);
    refuse_if(tested == "/" || folder == "/" || relative_to(tested, folder),
              in_quotes(folder) + " is for " + use +
                  ", so it must be outside the tested directory " + in_quotes(tested));
    return folder;
}

// Removes what the last run has left there.
void clear_images(const std::string& folder, const std::string& tested, bool keeps_recording) {
    std::vector<std::string> own{joined(folder, kWorkFolder)};
    for (size_t number = 2; fs::exists(recording_path(folder, number)); ++number)
        own.push_back(recording_path(folder, number));
    if (!keeps_recording) own.push_back(recording_path(folder, 1));
    for (const auto& entry : fs::directory_iterator(folder))
        if (explain::is_of_violation(entry.path().filename().native(), ".dir"))
            own.push_back(entry.path());
    for (const std::string& path : own)
        refuse_if(relative_to(path, tested).has_value(),
                  in_quotes(tested) +
                      " is overwritten by each run with this image directory; "
                      "test a copy of it, or choose another image directory");
    for (const std::string& path : own) remove_tree(path);
}

Result<Report> run_checked(const std::string& directory, Subject& subject,
                           DirectoryOptions options) {
    check_options(options);
    const bool runs_workload = !options.uses_recording || reruns_workload(options);
    Places places{runs_workload ? existing_directory(directory)
                                : fs::weakly_canonical(fs::absolute(directory)).native(),
                  ""};
    if (places.directory.size() > 1 && places.directory.ends_with('/')) places.directory.pop_back();
    std::string &images = options.search.image_folder, &pages = options.search.page_folder;
    if (!pages.empty()) pages = apart_from(places.directory, pages, "pages");
    if (images.empty()) {
        places.work = joined(
            apart_from(places.directory, fs::temp_directory_path(), "temporary files (TMPDIR)"),
            std::string(kWorkFolder) + ".XXXXXX");
        if (::mkdtemp(places.work.data()) == nullptr)
            throw_system_error(in_quotes(places.work) + " cannot be created");
    } else {
        images = apart_from(places.directory, images, "crash images");
        clear_images(images, places.directory, options.uses_recording);
        places.work = joined(images, kWorkFolder);
        if (::mkdir(places.work.c_str(), S_IRWXU) != 0)
            throw_system_error(in_quotes(places.work) + " cannot be created");
    }
    // A recovery that root starts may change to another user.
    if (::geteuid() == 0) ::chmod(places.work.c_str(), S_IRWXU | S_IXGRP | S_IXOTH);
    explain::remove_violations(pages, ".html");
    auto report = caught_any([&] { return value_of(run_in_driver(places, subject, options)); });
    (void)caught_any([&] { remove_tree(places.work); });
    return report;
}

}  // namespace

Result<Report> run_subject(const std::string& directory, Subject& subject,
                           const DirectoryOptions& options) {
    return caught_any([&] { return value_of(run_checked(directory, subject, options)); });
}

}  // namespace cinnabar::crash::directory
