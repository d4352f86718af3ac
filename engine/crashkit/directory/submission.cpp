#include "crashkit/directory/submission.hpp"

#include <linux/aio_abi.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>

#include "crashkit/directory/failures.hpp"

namespace cinnabar::crash::directory {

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

}  // namespace

uint32_t next_completion(const FileCall& submission) {
    RingHeader ring;
    read_memory(submission.thread, submission.offset, &ring, sizeof ring);
    return ring.tail;
}

// The events stay in the ring even if another thread reaps them, because nothing else is submitted.
void await_parts(FileCall& submission, uint64_t accepted, uint32_t first_completion) {
    std::vector<FileCall>& parts = submission.parts;
    parts.resize(std::min<uint64_t>(parts.size(), accepted));
    std::erase_if(parts, [](const FileCall& part) { return part.path.empty(); });
    std::map<uint64_t, int64_t> results;
    const auto is_done = [&](const FileCall& part) { return results.contains(part.control_block); };
    const auto end = std::chrono::steady_clock::now() + kCompletionPatience;
    for (uint32_t at = first_completion; !std::ranges::all_of(parts, is_done);) {
        RingHeader ring;
        io_event event = {};
        if (!read_memory(submission.thread, submission.offset, &ring, sizeof ring) ||
            ring.events == 0 || std::chrono::steady_clock::now() > end)
            throw NotModelled("the result of an io_submit cannot be read; run the test again");
        if (ring.tail == at) {
            ::usleep(20);
            continue;
        }
        read_memory(submission.thread, submission.offset + ring.header_bytes + at * sizeof event,
                    &event, sizeof event);
        results[event.obj] = event.res;
        at = (at + 1) % ring.events;
    }
    std::erase_if(parts, [&](const FileCall& part) { return results[part.control_block] < 0; });
    for (FileCall& part : parts) part.length = static_cast<uint64_t>(results[part.control_block]);
}

}  // namespace cinnabar::crash::directory
