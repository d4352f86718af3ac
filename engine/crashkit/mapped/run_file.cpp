// A run over a file that code of others maps. Part of the interposer: whoever calls this has
// libpmem's functions, msync and mmap replaced (interpose.cpp).
#include <optional>

#include "crashkit/mapped/record/file_before.hpp"
#include "crashkit/mapped/record/foreign.hpp"
#include "crashkit/mapped/run.hpp"

namespace cinnabar::crash {

namespace {

// Returns false if the function has never used the file, for no reason that was recorded.
bool watch_file(const std::string& path, Recorder& recorder, const std::function<void()>& call) {
    struct Watching {
        ~Watching() {  // whatever ends the run
            Foreign::watch(nullptr);
            Foreign::wait_for_visitors();
        }
    };
    Foreign foreign(path, recorder);
    {
        const Watching watching;
        Foreign::watch(&foreign);
        call();
    }
    foreign.end();
    return foreign.found() || foreign.has_given_up();
}

// Before each further run, the file becomes again what it was.
Run::Watch watch_of_file(const std::string& path, bool may_repeat) {
    return [path, may_repeat, before = std::optional<FileBefore>()](
               Recorder& recorder, const std::function<void()>& workload) mutable -> Result<void> {
        if (const auto back = before ? before->put_back() : Result<void>(); !back)
            return fail(back.error().code,
                        "the workload cannot be run again: " + back.error().message);
        if (may_repeat && !before) before.emplace(path);
        if (!watch_file(path, recorder, workload))
            recorder.misuse("the workload called neither libpmem nor msync with an address in '" +
                            path + "'");
        return {};
    };
}

}  // namespace

Result<Report> run_file(const std::string& path, const Test& test, const Options& options) {
    if (path.empty())
        return fail(Errc::invalid_argument, "run_file needs the path of the mapped file");
    return Run(test, options, watch_of_file(path, options.fixes_max > 0), watch_file).search();
}

Result<std::vector<std::byte>> image_of_file(const std::string& path, const Test& test,
                                             std::string_view replay) {
    return Run(test, Options(), watch_of_file(path, false), watch_file).image_of(replay);
}

}  // namespace cinnabar::crash
