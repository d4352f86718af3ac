// How soon a packet must leave. A link may delay it to send several in one write.
#pragma once

#include <cstdint>

namespace cinnabar::ipc {

enum class Urgency : uint8_t {
    immediate,
    request,          // The same, and a reply will follow.
    notice,           // It may wait until the thread has no further task.
    queued_request,   // The same, and a reply will follow.
    reply,            // The same, and it begins the answer to a request.
    question,         // The same, and an answer will follow for which no caller reads.
    acknowledgement,  // It may also wait briefly for the next packet.
};

}  // namespace cinnabar::ipc
