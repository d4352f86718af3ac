// Runs the recovery on crash states, once for each distinct state, and judges the results.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "crashkit/directory/directory_image.hpp"
#include "crashkit/directory/subject.hpp"
#include "crashkit/directory/tracer.hpp"

namespace cinnabar::crash::directory {

// Thrown when the caller has asked the run to end.
struct Stopped {};

class Recoveries final : private Observer {
  public:
    // Everything outlives it.
    Recoveries(const Recording& recording, const Tracer& tracer, Subject& subject,
               DirectoryImage& image, const Options& options, const std::function<bool()>& goes_on)
        : recording_(recording),
          tracer_(tracer),
          subject_(subject),
          image_(image),
          options_(options),
          goes_on_(goes_on) {}

    // With `confirms`, a failure is confirmed by a second recovery. Throws Failed and Stopped.
    Verdict judge(const DirectoryState& state, std::string_view printed, bool confirms = false);

    uint64_t count() const { return count_; }
    bool has_opened_an_image() const { return has_opened_; }
    uint64_t refusals() const { return refusals_; }
    // A file that the workload has changed, and that a recovery has read outside its image.
    const std::optional<std::string>& original_opened() const { return original_opened_; }

  private:
    using Outcome = std::pair<Ending, std::string>;
    struct Known {
        const Outcome* first = nullptr;
        const Outcome* second = nullptr;
    };

    const Outcome* recover(const DirectoryState& state, std::string_view printed);
    Verdict verdict_on(const Outcome& outcome, std::string_view printed);

    bool starts_with_data();
    void check_access(const FileCall& call);

    Next begin(const FileCall& call) override;
    void end(const FileCall& call, std::optional<int64_t> result) override;
    void output(std::string_view bytes) override;

    const Recording& recording_;
    const Tracer& tracer_;
    Subject& subject_;
    DirectoryImage& image_;
    const Options& options_;
    const std::function<bool()>& goes_on_;
    const Filter filter_{Traced::recovery};
    std::set<Outcome> outcomes_;
    std::map<std::pair<uint64_t, uint64_t>, Known> known_;  // by the hashes of state and output
    std::string said_;
    uint64_t count_ = 0;
    uint64_t refusals_ = 0;
    bool has_opened_ = false;
    std::optional<std::string> original_opened_;
    std::optional<bool> starts_with_data_;
};

}  // namespace cinnabar::crash::directory
