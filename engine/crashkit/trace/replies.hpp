// Dates the output of a client to the reply that led to it.
//
// A server that replies before its sync has acknowledged too early, even if its client happens to
// print only after the sync. So each process has a logical clock: the number of recorded calls that
// can have influenced it. Messages on sockets and pipes carry the sender's clock. A process that
// has received a reply could have printed as soon as its clock allows, and its output is dated so.
//
// A clock that is too high only hides a violation, and one that is too low invents one. Files,
// eventfds, file locks, listening sockets and signals carry clocks too. Where the cause cannot be
// followed, the clock is set to the present: for shared memory, System V IPC, a look at the tested
// directory, and data from a sender that is not traced.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "crashkit/trace/channels.hpp"

namespace cinnabar::crash {

// The calls that a test has recorded so far, which are numbered from 0.
class RecordedCalls {
  public:
    virtual ~RecordedCalls() = default;
    virtual uint64_t count() const = 0;
    // Whether there is a sync from the call `first` on, and before the call `end`.
    virtual bool has_sync(uint64_t first, uint64_t end) const = 0;
};

class Replies {
  public:
    // The ways in which it can lose track of a reply.
    enum class Limit : uint8_t { between_threads, shared_memory, sockets_as_one };

    // `root` is the tested directory or file. The calls outlive it.
    Replies(std::string root, const RecordedCalls& calls) : root_(std::move(root)), calls_(calls) {}

    // A shell reaps its background jobs unasked, which cannot be told from waiting for them. So a
    // server that has synced after its reply should end only when the shell has printed. This is
    // true of the exit of the first such process, and only once.
    bool should_postpone(const FileCall& call);
    // Any traced call is about to begin. Returns whether end() must follow.
    bool begin(const FileCall& call);
    void end(const FileCall& call, std::optional<int64_t> result);
    // A call of this thread has just been added to the recording.
    void note_recorded(pid_t thread);
    // A process may die of a signal, and close its descriptors unseen.
    void note_signal() { last_kill_ = now(); }
    void thread_ended(pid_t thread);

    struct Date {
        uint64_t calls = 0;  // So many recorded calls must precede the output.
        // A sync followed the last reply, and the process may have learnt of it in another way.
        bool may_hide_early_reply = false;
    };
    // The call is about to print. Whatever its process causes afterwards is dated no earlier.
    Date date_output(const FileCall& call);
    const std::set<Limit>& limits() const { return limits_; }

  private:
    static constexpr uint64_t kPresent = UINT64_MAX;  // at the time when it is received

    struct Clock {
        uint64_t calls = 0;
        bool follows_reply = false;
        uint64_t replied = 0;  // A writer sent the last reply after so many calls; 0 if none did.
    };
    // A file lock or a socket's name, by which each user learns what the earlier ones knew.
    struct Rendezvous {
        uint64_t calls = 0;
        std::set<pid_t> users;
    };
    // How far a process has come with a request. A new request does not undo the last two stages.
    enum class Stage : uint8_t { idle, asked, replied, synced_after_reply, signalled };
    struct Process {
        pid_t number = 0;
        pid_t parent = 0;
        Clock clock;
        bool is_writer = false;  // It has changed the directory, or a child of it has.
        bool shares_memory = false;
        // It is unknown until the mappings are first read. That is too slow for every message.
        std::optional<bool> may_have_shared_ranges = {};
        bool has_exited = false;
        Stage stage = Stage::idle;
        // A thread's look has surely returned when that thread makes its next call.
        std::map<pid_t, FileCall> looks = {};
        std::map<pid_t, Clock> children_ended = {};  // It has not waited for them yet.
    };
    struct Message {
        Clock clock;  // It is not lower than that of an earlier message.
        pid_t thread = 0;
        std::optional<uint64_t> bytes = {};
    };
    struct Messages {
        std::deque<Message> sent;       // the last ones
        std::optional<Clock> released;  // It is the clock of the end of the stream.
        bool is_shut_down = false;
    };

    uint64_t now() const { return calls_.count(); }
    Process& process_of(pid_t thread);
    bool shares_memory(Process& process);
    Clock clock_of(Process& process);
    Clock message_from(Process& process, const Channel& channel);
    void advance(Process& process, Clock to) const;

    void receive_forwarded(Process& process, const FileCall& call);
    void send(Process& process, const FileCall& call);
    void end_send(Process& process, const FileCall& call, int64_t result);
    void receive(Process& process, const FileCall& call, int64_t result);
    void note_limits(const Process& process, pid_t thread, const Channel& channel, pid_t sender);
    std::optional<std::string> rendezvous_of(const struct stat& status) const;
    void publish(Process& process, const std::string& rendezvous);
    void learn(Process& process, const std::string& rendezvous);
    void signal(Process& process, const FileCall& call);
    void reap(Process& process, const FileCall& call, int64_t result);
    void change_outside(Process& process, const FileCall& call);
    void release(Process& process, int descriptor, const struct stat& status, bool shuts_down);
    void release_all(Process& process, pid_t thread);
    void exit(Process& process, uint64_t calls);
    void look(Process& process, const FileCall& call);
    Process& caller_of(const FileCall& call);

    const std::string root_;
    const RecordedCalls& calls_;
    Channels channels_;
    std::map<pid_t, pid_t> threads_;  // and their processes
    std::map<pid_t, Process> processes_;
    std::map<Channel, Messages> messages_;
    std::map<std::string, Rendezvous> rendezvous_;
    std::map<ino_t, std::string> listeners_;  // and their names
    // The clocks of the last changes outside of the directory. A path that ends with a slash stands
    // for the list of a directory's names.
    std::map<std::string, uint64_t> paths_;
    uint64_t floor_ = 0;      // Any process may know of so many calls.
    uint64_t last_kill_ = 0;  // The end of any stream may tell of so many.
    bool has_postponed_ = false;
    std::set<Limit> limits_;
};

}  // namespace cinnabar::crash
