// The runs of the workload after the first: those with a failing call, and the restarts from crash
// images. Each rewrites the tested directory, is recorded, and has its recording searched.
#pragma once

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "crashkit/directory/record/workload.hpp"
#include "crashkit/directory/search/examination.hpp"

namespace cinnabar::crash::directory {

// Its functions throw Error and NotModelled. If the caller ends the test, they return, and
// is_interrupted() is then true.
class Reruns {
  public:
    // `examined` is the clean result of the first run, and gets the counts. Everything outlives it.
    Reruns(Context& context, const WorkloadRun& first, Subject& subject, Examined& examined)
        : context_(context), first_(first), subject_(subject), examined_(examined) {}

    Context& context() const { return context_; }
    const WorkloadRun& first() const { return first_; }
    Subject& subject() const { return subject_; }
    Examined& examined() const { return examined_; }
    bool is_interrupted() const { return is_interrupted_; }
    bool goes_on() const;

    // Refuses a workload that cannot be restarted even without a failure. It tries that only once.
    void require_second_run();
    // The run begins with the directory's initial content.
    WorkloadRun record(const Injection& injection);
    // The image is a state of the first recording.
    WorkloadRun record_restart(const DirectoryState& image, std::string_view printed);

    // For a run that shares the time with so many others, and whose failure or restart is `call`.
    Examination examination_of(const WorkloadRun& run, size_t call, uint64_t runs) const;
    // Returns whether the search has completed its rounds.
    bool search(const Examination& examination);
    std::optional<Violation> failure_of_restart(const WorkloadRun& run) const;
    // Adds the violation of an ending, with the examination's circumstance in its cause.
    void add_ending(const Examination& examination, Explanation found);
    // On an ending that is no violation, but not what a program would choose either. `after` is the
    // kind of failure that came before, and `example` the failure itself.
    void remark_on(const Ending& ending, const std::string& last_words, const std::string& after,
                   const std::string& example);
    // The same for a restart that has no violation.
    void remark_on_restart(const WorkloadRun& run, const std::string& after,
                           const std::string& example);
    // Runs a step that may throw Stopped.
    void unless_stopped(const std::function<void()>& step);

  private:
    std::chrono::milliseconds patience() const;
    void install(const DirectoryState& state) const;

    Context& context_;
    const WorkloadRun& first_;
    Subject& subject_;
    Examined& examined_;
    bool is_interrupted_ = false;
    bool has_run_twice_ = false;
    // These two describe the restart that follows no failure.
    std::vector<Death> usual_deaths_;
    bool restart_prints_ = false;
};

// Makes the further runs that the options ask for. The directory is left as it was found.
void rerun_workload(Context& context, const WorkloadRun& first, Subject& subject,
                    Examined& examined);

}  // namespace cinnabar::crash::directory
