#include "crashkit/trace/submission.hpp"

#include <fcntl.h>
#include <linux/aio_abi.h>
#include <seccomp.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <map>

#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash {

namespace {

constexpr std::chrono::seconds kCompletionPatience(60);

// A context is the address of this header, which the events follow. It is `struct aio_ring` of
// fs/aio.c, on which libaio relies too.
struct RingHeader {
    uint32_t id = 0;
    uint32_t events = 0;
    uint32_t head = 0;
    uint32_t tail = 0;
    uint32_t magic = 0;
    uint32_t compatible_features = 0;
    uint32_t incompatible_features = 0;
    uint32_t header_bytes = 0;
};

// A ring that is gone holds no events.
RingHeader ring_at(pid_t thread, uint64_t context) {
    constexpr uint32_t kMagic = 0xa10a10a1;
    RingHeader ring;
    return read_memory(thread, context, &ring, sizeof ring) && ring.magic == kMagic ? ring
                                                                                    : RingHeader();
}

// The directory of a process's threads has two links, and one for each thread.
bool is_only_thread(pid_t thread) {
    struct stat threads = {};
    return ::stat((process_path(thread) + "/task").c_str(), &threads) == 0 && threads.st_nlink == 3;
}

}  // namespace

uint32_t next_completion(const FileCall& submission) {
    return ring_at(submission.thread, submission.offset).tail;
}

// The events stay in the ring even if another thread reaps them, because nothing else is submitted.
void await_parts(FileCall& submission, uint64_t accepted, uint32_t first_completion) {
    std::vector<FileCall>& parts = submission.parts;
    parts.resize(std::min<uint64_t>(parts.size(), accepted));
    std::erase_if(parts, [](const FileCall& part) { return part.path.empty(); });
    std::map<uint64_t, std::pair<int64_t, uint32_t>> results;  // and the places of their events
    const auto is_done = [&](const FileCall& part) { return results.contains(part.control_block); };
    const auto end = std::chrono::steady_clock::now() + kCompletionPatience;
    for (uint32_t at = first_completion; !std::ranges::all_of(parts, is_done);) {
        const RingHeader ring = ring_at(submission.thread, submission.offset);
        io_event event = {};
        if (ring.events == 0 || std::chrono::steady_clock::now() > end)
            throw NotModelled("the result of an io_submit cannot be read; run the test again");
        if (ring.tail == at) {
            ::usleep(20);
            continue;
        }
        read_memory(submission.thread, submission.offset + ring.header_bytes + at * sizeof event,
                    &event, sizeof event);
        results[event.obj] = {event.res, at};
        at = (at + 1) % ring.events;
    }
    std::erase_if(parts,
                  [&](const FileCall& part) { return results[part.control_block].first < 0; });
    for (FileCall& part : parts) {
        part.length = static_cast<uint64_t>(results[part.control_block].first);
        part.completion = results[part.control_block].second;
    }
}

bool may_outlast_submission(const FileCall& part) {
    return part.control_block != 0 && (part.is_sync() || (part.flags & O_DIRECT) != 0) &&
           (!part.has_eventfd || is_only_thread(part.thread));
}

// A new thread or process could wait in its place.
bool may_show_events(uint64_t system_call) {
    static constexpr std::array kNames{
        "read",     "readv",      "preadv2",     "splice",        "recvfrom",
        "recvmsg",  "recvmmsg",   "poll",        "ppoll",         "select",
        "pselect6", "epoll_wait", "epoll_pwait", "epoll_pwait2",  "futex",
        "wait4",    "waitid",     "pause",       "rt_sigsuspend", "rt_sigtimedwait",
        "clone",    "clone3",     "fork",        "vfork"};
    return std::ranges::any_of(kNames, [&](const char* name) {
        return ::seccomp_syscall_resolve_name(name) == static_cast<int>(system_call);
    });
}

UncollectedEvents::UncollectedEvents(pid_t thread, uint64_t context) {
    const RingHeader ring = ring_at(thread, context);
    head_ = ring.head;
    tail_ = ring.tail;
}

}  // namespace cinnabar::crash
