#include "crashkit/directory/record/parts_in_progress.hpp"

#include <unistd.h>

#include <algorithm>
#include <map>

#include "crashkit/trace/submission.hpp"

namespace cinnabar::crash::directory {

namespace {

// Linux waits for the writes of a process that ends.
bool ends_with(const FileCall& call, pid_t thread) {
    return call.verb == Verb::exit &&
           (call.thread == thread ||
            ::access((process_path(call.thread) + "/task/" + std::to_string(thread)).c_str(),
                     F_OK) == 0);
}

}  // namespace

bool PartsInProgress::awaits_event(pid_t thread) const {
    return std::ranges::any_of(parts_, [&](const Part& part) {
        return part.thread == thread && part.has_eventfd && !part.may_be_known;
    });
}

void PartsInProgress::note_events_shown(pid_t thread) {
    for (Part& part : parts_)
        if (part.thread == thread && part.has_eventfd) part.may_be_known = true;
}

// Both io_getevents and a program that reads the ring itself advance its head.
std::vector<PartsInProgress::Part> PartsInProgress::take_completed(const FileCall& call) {
    std::map<std::pair<pid_t, uint64_t>, UncollectedEvents> rings;
    const auto completed =
        std::stable_partition(parts_.begin(), parts_.end(), [&](const Part& part) {
            // Another process may share the eventfd.
            if (part.may_be_known || (part.has_eventfd && call.thread != part.thread)) return false;
            const auto [ring, is_new] = rings.try_emplace({part.thread, part.context});
            if (is_new && !ends_with(call, part.thread)) ring->second = {part.thread, part.context};
            return ring->second.includes(part.completion);
        });
    std::vector<Part> taken(completed, parts_.end());
    parts_.erase(completed, parts_.end());
    return taken;
}

std::vector<uint32_t> PartsInProgress::sectors_of(NodeId node) const {
    std::vector<uint32_t> sectors;
    for (const Part& part : parts_)
        if (node == 0 || part.node == node)
            sectors.insert(sectors.end(), part.sectors.begin(), part.sectors.end());
    return sectors;
}

}  // namespace cinnabar::crash::directory
