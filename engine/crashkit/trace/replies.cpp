#include "crashkit/trace/replies.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <utility>

#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash {

namespace {

constexpr size_t kMessagesKept = 64;

// The rendezvous at which a listener learns of its clients.
std::string clients_of(const std::string& listener) {
    return listener + "/clients";
}

// Such a descriptor tells of the time or of chance.
bool carries_nothing(const FileCall& call) {
    constexpr unsigned kMemoryDevices = 1;  // such as /dev/urandom
    const struct stat& status = call.status.value();
    if (S_ISCHR(status.st_mode)) return major(status.st_rdev) == kMemoryDevices;
    return (status.st_mode & S_IFMT) == 0 && link_target(call.handle) == "anon_inode:[timerfd]";
}

bool changes_path(const FileCall& call) {
    if (call.verb == Verb::open) return (call.flags & (call.status ? O_TRUNC : O_CREAT)) != 0;
    return (call.verb >= Verb::truncate && call.verb <= Verb::clone) ||
           (call.verb >= Verb::create && call.verb <= Verb::attributes);
}

// The C library maps such files, as for its locales.
bool is_constant(const std::string& path, bool is_writable) {
    return !is_writable && path.starts_with("/usr/");
}

std::vector<MappedRange> shared_ranges_of(pid_t process) {
    std::vector<MappedRange> ranges = mapped_ranges(process);
    std::erase_if(ranges, [](const MappedRange& range) {
        return !range.is_shared || is_constant(range.path, range.is_writable);
    });
    return ranges;
}

}  // namespace

// A new process begins with the clock that its parent has now, which is not lower than at the fork.
Replies::Process& Replies::process_of(pid_t thread) {
    if (const auto known = threads_.find(thread); known != threads_.end())
        if (const auto process = processes_.find(known->second); process != processes_.end())
            return process->second;
    const auto [number, parent] = ancestry_of(thread);
    threads_[thread] = number;
    const auto known = processes_.find(parent);
    if (known != processes_.end())
        for (const auto& [other, call] : known->second.looks) look(known->second, call);
    const Clock clock = known == processes_.end() ? Clock{now(), false} : known->second.clock;
    return processes_.try_emplace(number, Process{number, parent, clock}).first->second;
}

// The answer stays true after an exec. The new program may learn of that memory in ways that are
// not traced, such as a brief or a private mapping.
bool Replies::shares_memory(Process& process) {
    if (process.shares_memory) return true;
    if (process.may_have_shared_ranges == false) return false;
    const std::vector<MappedRange> own = shared_ranges_of(process.number);
    if (!process.may_have_shared_ranges) process.may_have_shared_ranges = !own.empty();
    if (own.empty()) return false;
    process.shares_memory = std::ranges::any_of(
        own, [&](const MappedRange& range) { return relative_to(root_, range.path).has_value(); });
    for (auto at = processes_.begin(); at != processes_.end() && !process.shares_memory; ++at) {
        if (at->first == process.number) continue;
        for (const MappedRange& other : shared_ranges_of(at->first))
            for (const MappedRange& range : own)
                if (range.device == other.device && range.inode == other.inode &&
                    (range.is_writable || other.is_writable))
                    process.shares_memory = at->second.shares_memory = true;
    }
    return process.shares_memory;
}

Replies::Clock Replies::clock_of(Process& process) {
    if (process.is_writer || shares_memory(process)) return {now(), true, now()};
    return {std::max(process.clock.calls, floor_), process.clock.follows_reply,
            process.clock.replied};
}

Replies::Clock Replies::message_from(Process& process, const Channel& channel) {
    const Clock clock = clock_of(process);
    if (channel.kind == Channel::Kind::file)
        return {process.is_writer ? kPresent : clock.calls, false};
    return {clock.calls, clock.follows_reply || channel.is_socket(), clock.replied};
}

void Replies::advance(Process& process, Clock to) const {
    process.clock = {std::max(process.clock.calls, std::min(to.calls, now())),
                     process.clock.follows_reply || to.follows_reply,
                     std::max(process.clock.replied, to.replied)};
}

Replies::Process& Replies::caller_of(const FileCall& call) {
    Process& process = process_of(call.thread);
    for (const auto& [thread, earlier] : process.looks) look(process, earlier);
    process.looks.erase(call.thread);
    return process;
}

bool Replies::should_postpone(const FileCall& call) {
    if (call.verb != Verb::exit || has_postponed_) return false;
    const Process& process = process_of(call.thread);
    has_postponed_ =
        process.stage == Stage::synced_after_reply && processes_.contains(process.parent);
    return has_postponed_;
}

bool Replies::begin(const FileCall& call) {
    Process& process = caller_of(call);
    if (changes_path(call) && !relative_to(root_, call.path)) change_outside(process, call);
    switch (call.verb) {
        case Verb::write:
        case Verb::send: send(process, call); return call.is_communication();
        case Verb::receive:
            if (!call.is_on_regular_file()) return true;
            [[fallthrough]];
        case Verb::open:
        case Verb::look: process.looks[call.thread] = call; break;
        case Verb::shut_down:
        case Verb::release:
            if (call.verb == Verb::release || static_cast<int>(call.flags) != SHUT_RD)
                release(process, call.descriptor, call.status.value(),
                        call.verb == Verb::shut_down);
            break;
        case Verb::release_all: release_all(process, call.thread); break;
        case Verb::exit:
            release_all(process, call.thread);
            exit(process, clock_of(process).calls);
            break;
            // The signal 0 only asks whether a process exists.
        case Verb::signal:
            if (static_cast<int>(call.flags) == 0)
                return static_cast<pid_t>(call.offset) != process.number;
            signal(process, call);
            break;
        case Verb::lock:
            publish(process, rendezvous_of(call.status.value()).value_or(""));
            return true;
        case Verb::connect: publish(process, clients_of(call.address)); return true;
        case Verb::listen:
            listeners_[call.status.value().st_ino] =
                Channels::own_name(process.number, call.descriptor);
            publish(process, listeners_[call.status->st_ino]);
            break;
        case Verb::map:
        case Verb::share:
            if (!is_constant(call.path, call.maps_writable)) process.may_have_shared_ranges = true;
            break;
        case Verb::accept:
        case Verb::reap:
        case Verb::wait: return true;
        default: break;
    }
    return false;
}

void Replies::end(const FileCall& call, std::optional<int64_t> result) {
    if (!result) return;
    Process& process = process_of(call.thread);
    switch (call.verb) {
        case Verb::signal:
        case Verb::wait: return advance(process, {kPresent});
        case Verb::lock: return learn(process, rendezvous_of(call.status.value()).value_or(""));
        case Verb::connect:
            learn(process, "");  // Any listener whose name is unknown may be the one.
            return learn(process, call.address);
        case Verb::accept:
            return learn(process, clients_of(rendezvous_of(call.status.value()).value_or("")));
        case Verb::reap: return reap(process, call, *result);
        case Verb::receive:
            // A pseudoterminal reports the end of its stream with EIO.
            if (*result >= 0 || *result == -ECONNRESET || *result == -EIO)
                receive(process, call, *result);
            return;
        default: return end_send(process, call, *result);
    }
}

// Copying a file is like reading it. What arrives from a stream is unknown, so the process may know
// of everything until that call has returned.
void Replies::receive_forwarded(Process& process, const FileCall& call) {
    if (!call.input) return;
    if (S_ISSOCK(call.input->st_mode) && !process.is_writer) limits_.insert(Limit::shared_memory);
    FileCall& read = process.looks[call.thread] = FileCall();
    read.status = read.input = call.input;
    look(process, read);
}

void Replies::send(Process& process, const FileCall& call) {
    receive_forwarded(process, call);
    const auto channel =
        channels_.of(process.number, call.descriptor, call.status.value()).outgoing;
    if (!channel) return;
    if (process.stage == Stage::asked && channel->kind >= Channel::Kind::pipe &&
        call.descriptor != STDERR_FILENO)
        process.stage = Stage::replied;
    std::deque<Message>& sent = messages_[*channel].sent;
    Clock clock = call.forwards() ? Clock{kPresent} : message_from(process, *channel);
    if (!sent.empty()) clock.calls = std::max(clock.calls, sent.back().clock.calls);
    sent.push_back({clock, call.thread});
    if (sent.size() > kMessagesKept) sent.pop_front();
}

void Replies::end_send(Process& process, const FileCall& call, int64_t result) {
    const auto channel =
        channels_.of(process.number, call.descriptor, call.status.value()).outgoing;
    if (!channel || channel->kind == Channel::Kind::other_sockets || call.is("sendmmsg")) return;
    std::deque<Message>& sent = messages_[*channel].sent;
    const auto own = std::ranges::find(sent.rbegin(), sent.rend(), call.thread, &Message::thread);
    if (own != sent.rend()) own->bytes = std::max<int64_t>(result, 0);
}

// The messages that are still unread have told the process nothing.
void Replies::receive(Process& process, const FileCall& call, int64_t result) {
    if (carries_nothing(call)) return;
    const auto channel =
        channels_.of(process.number, call.descriptor, call.status.value()).incoming;
    if (!channel) return advance(process, {kPresent});
    const Messages& messages = messages_[*channel];
    if (result > 0 && process.stage <= Stage::replied) process.stage = Stage::asked;
    if (result <= 0) {
        advance(process, messages.released.value_or(Clock{kPresent}));
        advance(process, {last_kill_});
    }
    if (messages.sent.empty()) return advance(process, {result > 0 ? kPresent : 0});
    size_t last = messages.sent.size() - 1;
    uint64_t unread = last == 0 || (call.flags & MSG_PEEK) != 0
                          ? 0
                          : Channels::unread_bytes(process.number, call.descriptor);
    for (; last > 0 && messages.sent[last].bytes.value_or(UINT64_MAX) <= unread; --last)
        unread -= *messages.sent[last].bytes;
    advance(process, messages.sent[last].clock);
    if (result > 0) note_limits(process, call.thread, *channel, messages.sent[last].thread);
}

// A thread that receives after its own message has asked the kernel or a process that is not
// traced.
void Replies::note_limits(const Process& process, pid_t thread, const Channel& channel,
                          pid_t sender) {
    if (!channel.is_socket() || sender == thread) return;
    if (channel.kind == Channel::Kind::other_sockets) limits_.insert(Limit::sockets_as_one);
    if (const auto known = threads_.find(sender);
        process.is_writer && known != threads_.end() && known->second == process.number)
        limits_.insert(Limit::between_threads);
}

std::optional<std::string> Replies::rendezvous_of(const struct stat& status) const {
    if (!S_ISSOCK(status.st_mode))
        return std::to_string(status.st_dev) + "/" + std::to_string(status.st_ino);
    const auto listener = listeners_.find(status.st_ino);
    return listener == listeners_.end() ? std::nullopt : std::optional(listener->second);
}

void Replies::publish(Process& process, const std::string& rendezvous) {
    Rendezvous& one = rendezvous_[rendezvous];
    one.calls = std::max(one.calls, clock_of(process).calls);
    one.users.insert(process.number);
}

// A user that is killed gives up its lock or its socket unseen.
void Replies::learn(Process& process, const std::string& rendezvous) {
    const auto one = rendezvous_.find(rendezvous);
    if (one == rendezvous_.end() || one->second.users == std::set{process.number}) return;
    advance(process, {std::max(one->second.calls, last_kill_)});
}

void Replies::signal(Process& process, const FileCall& call) {
    const auto target = static_cast<pid_t>(call.offset);
    note_signal();
    const Clock clock = clock_of(process);
    if (const auto known = processes_.find(target); known != processes_.end()) {
        // The other signals control a process, and are no replies.
        const auto number = static_cast<int>(call.flags);
        const bool is_message = number == SIGUSR1 || number == SIGUSR2 || number >= SIGRTMIN;
        advance(known->second, is_message && target != process.number ? clock : Clock{clock.calls});
        known->second.stage = Stage::signalled;
    } else {
        floor_ = std::max(floor_, clock.calls);
    }
}

// waitid does not return the child's number.
void Replies::reap(Process& process, const FileCall& call, int64_t result) {
    if (result > 0 && !process.children_ended.contains(static_cast<pid_t>(result)))
        advance(process, {kPresent});
    std::erase_if(process.children_ended, [&](const auto& child) {
        if (call.is("waitid") || child.first == result) advance(process, child.second);
        return child.first == result;
    });
}

void Replies::change_outside(Process& process, const FileCall& call) {
    process.looks[call.thread] = call;
    const uint64_t calls = clock_of(process).calls;
    for (const std::string& path : {call.path, call.source}) {
        if (path.empty()) continue;
        for (const std::string& changed : {path, parent_of(path) + "/"})
            paths_[changed] = std::max(paths_[changed], calls);
    }
}

// A stream ends when its last descriptor is closed, so the highest clock of any closing is safe.
void Replies::release(Process& process, int descriptor, const struct stat& status,
                      bool shuts_down) {
    if (const auto held = rendezvous_of(status); held && rendezvous_.contains(*held))
        publish(process, *held);
    if (!S_ISFIFO(status.st_mode) && !S_ISSOCK(status.st_mode)) return;
    const auto channel = channels_.of(process.number, descriptor, status).outgoing;
    if (!channel) return;
    Messages& messages = messages_[*channel];
    if (messages.is_shut_down) return;
    const Clock message = message_from(process, *channel);
    const Clock earlier = messages.released.value_or(Clock());
    messages.released = {std::max(earlier.calls, message.calls),
                         earlier.follows_reply || message.follows_reply,
                         std::max(earlier.replied, message.replied)};
    messages.is_shut_down = shuts_down && channel->kind != Channel::Kind::other_sockets;
}

// Closing the reading end of a pipe tells its reader nothing.
void Replies::release_all(Process& process, pid_t thread) {
    for (const OpenDescriptor& open : descriptors_of(thread))
        if (!open.only_reads_pipe) release(process, open.number, open.status, false);
}

void Replies::exit(Process& process, uint64_t calls) {
    process.has_exited = true;
    paths_[process_path(process.number)] = calls;
    const auto parent = processes_.find(process.parent);
    if (parent == processes_.end()) return;
    parent->second.children_ended[process.number] = {calls, process.clock.follows_reply,
                                                     process.clock.replied};
    parent->second.is_writer = parent->second.is_writer || process.is_writer;
}

// A shell looks at its working directory for reasons of its own.
void Replies::look(Process& process, const FileCall& call) {
    if (call.forwards()) return advance(process, {kPresent});
    if (const auto inside = relative_to(root_, call.path);
        inside && (!inside->empty() || call.is("getdents64")))
        return advance(process, {kPresent});
    for (std::string path = call.is("getdents64") ? call.path + "/" : call.path; !path.empty();
         path = parent_of(path))
        if (const auto changed = paths_.find(path); changed != paths_.end())
            advance(process, {changed->second});
    if (!call.is_on_regular_file()) return;
    const auto written =
        messages_.find({Channel::Kind::file, call.status->st_dev, call.status->st_ino});
    if (written != messages_.end()) advance(process, written->second.sent.back().clock);
}

void Replies::note_recorded(pid_t thread) {
    Process& process = process_of(thread);
    process.clock = {now(), false};
    process.is_writer = true;
    if (process.stage == Stage::replied && calls_.has_sync(now() - 1, now() + 1))
        process.stage = Stage::synced_after_reply;
}

void Replies::thread_ended(pid_t thread) {
    threads_.erase(thread);
    auto process = processes_.extract(thread);
    if (!process || process.mapped().has_exited) return;
    note_signal();
    exit(process.mapped(), now());
}

Replies::Date Replies::date_output(const FileCall& call) {
    Process& process = caller_of(call);
    receive_forwarded(process, call);
    Clock& clock = process.clock;
    const bool is_followed = clock.follows_reply && !call.forwards() && !shares_memory(process);
    if (clock.follows_reply && !is_followed) limits_.insert(Limit::shared_memory);
    clock.calls = is_followed ? std::max(clock.calls, floor_) : now();
    const uint64_t replied = std::exchange(clock.replied, 0);
    return {clock.calls, replied != 0 && calls_.has_sync(replied, clock.calls)};
}

}  // namespace cinnabar::crash
