// Where recovery runs: a worker process, which maps the image privately, recovers it, answers with
// the digest and takes back what it stored. A worker that dies, hangs or wants too much memory is
// an answer too, and the next image gets a new one.
//
// Workers are forked by a zygote: a copy of this process from before the workload began, which does
// nothing else. So recovery never sees what the workload has open, mapped or locked. In place of a
// worker it can fork a process that records one recovery.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <utility>

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/record/kept_file.hpp"
#include "crashkit/search/recovery_time.hpp"
#include "crashkit/sim/sparse_bytes.hpp"

namespace cinnabar::crash {

struct Desk;  // the memory that a worker shares with whoever asks it
enum class Order : uint32_t;
enum class Phase : uint32_t;
class Recorder;

// Calls the function while the recorder gets what it does to the file of that path.
using WatchFile =
    std::function<void(const std::string& path, Recorder& recorder, const std::function<void()>&)>;

// A recovery's digest, or what became of it instead.
struct Outcome {
    bool recovered = true;
    ViolationKind kind = ViolationKind::wrong;  // where it is not
    std::string text;
    bool written = false;      // recovery stored to its image, where that was asked
    bool unavailable = false;  // nothing is known of the image: the text says what is not to be had
};

void each_field(Outcome& value, auto& each) {
    each(value.recovered, value.kind, value.text, value.written, value.unavailable);
}

// Two recoveries of what is one image came to these.
Outcome differs(ViolationKind kind, const std::string& first, const std::string& second);

class Workers {
  public:
    // Forks the zygote. Aborts nothing and throws nothing: see start().
    Workers(const Test& test, const Options& options, WatchFile watch_file = {})
        : test_(test), options_(options), watch_file_(std::move(watch_file)) {}
    Workers(const Workers&) = delete;
    Workers& operator=(const Workers&) = delete;
    ~Workers();

    // Errors: io.
    Result<void> start();
    // The memory of the next images. That of another size must not be touched until it is asked for
    // again, and then has the same address but not the same content. Errors: io.
    Result<sim::SparseBytes*> image(size_t bytes);
    // With `check`: recovers what the recovery left too, and the image a second time.
    // What is not recovered is tried once more, by a new worker, before it counts.
    Outcome recover(bool check, bool tell_written = false);
    // The same image once more, by a new worker: where it comes to another digest, that is the
    // outcome.
    Outcome confirm(const std::string& digest);
    // From now on, `check` does not recover what a recovery has left.
    void expect_no_idempotence() { checks_idempotence_ = false; }
    RecoveryTime& time() { return time_; }
    uint64_t recoveries() const { return recoveries_; }
    // It is polled during recoveries. If it returns false, they are unavailable, without a text.
    void go_on_while(std::function<bool()> goes_on) { goes_on_ = std::move(goes_on); }

    bool can_record() const { return test_.recover || watch_file_; }
    // The recording (events.hpp) of a recovery of the image by a new process. If that process
    // dies or hangs, the recording has only that problem. Errors: io.
    Result<std::string> record(Domain domain);

  private:
    [[noreturn]] void be_zygote(pid_t parent, int image);
    Result<void> hire(Order order);
    void kill_worker();
    void dismiss();
    Outcome recover_once(bool check, bool tell_written);
    Outcome request(Phase phase, std::chrono::milliseconds time_max);
    bool wait_for_reply(std::chrono::milliseconds time_max);
    std::chrono::milliseconds recovery_time_max() const;
    bool wait_while(uint32_t state, std::chrono::milliseconds time_max);
    Outcome how_it_ended(bool in_time) const;

    const Test& test_;
    const Options& options_;
    const WatchFile watch_file_;
    std::function<bool()> goes_on_ = [] { return true; };
    std::optional<KeptFile> image_;  // It is a file in memory, which the zygote has open too.
    pid_t zygote_ = -1;
    Desk* desk_ = nullptr;
    std::map<size_t, sim::SparseBytes> memories_;  // by size
    size_t image_bytes_ = 0;
    uint64_t recoveries_ = 0;
    RecoveryTime time_{options_};
    bool checks_idempotence_ = true;
    bool hangs_ = false;  // one did, twice
};

}  // namespace cinnabar::crash
