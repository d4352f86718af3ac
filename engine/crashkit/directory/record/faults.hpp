// Decides which calls of a workload fail: the one that was chosen, and those that Linux would then
// fail too.
#pragma once

#include <map>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "crashkit/directory/model/recording.hpp"
#include "crashkit/trace/tracer.hpp"

namespace cinnabar::crash::directory {

// A call that can be made to fail. Each kind of call is numbered in the order of the beginnings. A
// synchronous write is both a write and a sync.
struct FallibleCall {
    enum class Kind : uint8_t { sync, write, rename, allocate, create };

    Kind kind = Kind::sync;
    uint64_t number = 0;
    std::string path;
};

struct Injection {
    Fault fault = Fault::none;
    uint32_t refusals = 0;  // The disk then stays full for so many calls that need space.
    bool evicts = false;    // The data of the failed sync leaves the page cache at once.
    bool restarts = false;  // The workload runs again when it has ended.
    FallibleCall call = {};
};

// Linux reports a failed write-back once to each description of the file that was open then.
class WriteBackErrors {
  public:
    // Any traced call is about to begin.
    void observe(const FileCall& call);
    void note_mapping(const FileCall& map, NodeId node);
    void process_started(pid_t process);
    void thread_ended(pid_t thread);
    std::set<pid_t> processes() const;

    // The write-back of this file has failed in `sync`, which reports that itself.
    void raise(const FileCall& sync, NodeId node, const struct stat& file);
    // Whether `sync` has an error to report. Its description then has none.
    bool take(const FileCall& sync, NodeId node);

  private:
    static constexpr int kClosed = -1;  // Only a mapping refers to the description.

    struct Holder {
        pid_t process = 0;
        int descriptor = kClosed;
        NodeId node = 0;

        bool operator<(const Holder& other) const {
            return std::tie(process, descriptor, node) <
                   std::tie(other.process, other.descriptor, other.node);
        }
    };

    static bool is_shared(const Holder& holder, pid_t process, int descriptor);
    void add_copies_in(pid_t process);

    std::set<pid_t> threads_;
    std::map<std::pair<pid_t, NodeId>, int> mapped_through_;
    std::set<Holder> unreported_;
};

class FaultPlan {
  public:
    struct Decision {
        Fault fault = Fault::none;
        // The call only reports an earlier failure of a write-back, and loses no data itself.
        bool is_report = false;
    };

    explicit FaultPlan(Injection injection) : injection_(std::move(injection)) {}

    // The call is about to begin on this file of the directory.
    Decision decide(const FileCall& call, NodeId node, const std::string& path);
    // The call is about to create a file or a name in the directory.
    Decision decide_creation(const std::string& path);
    // A file was removed, or the workload is restarted.
    void free_space() { refusals_left_ = 0; }

    const Injection& injection() const { return injection_; }
    bool has_injected() const { return has_injected_; }
    const std::vector<FallibleCall>& calls() const { return calls_; }
    WriteBackErrors& errors() { return errors_; }

  private:
    bool is_chosen(FallibleCall::Kind kind, const std::string& path);
    bool needs_space(const FileCall& call, NodeId node);

    const Injection injection_;
    std::vector<FallibleCall> calls_;
    std::map<FallibleCall::Kind, uint64_t> counts_;
    WriteBackErrors errors_;
    bool has_injected_ = false;
    uint32_t refusals_left_ = 0;
    NodeId torn_ = 0;  // The rest of a short write to this file has not been refused yet.
};

}  // namespace cinnabar::crash::directory
