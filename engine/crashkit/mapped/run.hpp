// A test of a region or a mapped file whose workload, recovery and oracle are functions.
#pragma once

#include <cstddef>
#include <functional>
#include <string_view>
#include <utility>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/mapped_subject.hpp"
#include "crashkit/mapped/record/recorder.hpp"

namespace cinnabar::crash {

class Run {
  public:
    // Attaches the recorder to the memory as it was at the start, and calls the workload.
    using Watch = std::function<Result<void>(Recorder&, const std::function<void()>& workload)>;

    // The first two outlive it.
    Run(const Test& test, const Options& options, Watch watch, WatchFile watch_file = {})
        : test_(test),
          options_(options),
          watch_(std::move(watch)),
          workers_(test, options, std::move(watch_file)) {}

    // Only one of these two is called. Errors: as for run() and image_of().
    Result<Report> search();
    Result<std::vector<std::byte>> image_of(std::string_view replay);

    // The region holds again what it held when the workload has ended.
    static Watch watch_of(Region& region);

  private:
    Result<MappedSubject> start();
    void run_workload(Recorder& recorder);

    const Test& test_;
    const Options& options_;
    const Watch watch_;
    Workers workers_;
    History history_;
};

}  // namespace cinnabar::crash
