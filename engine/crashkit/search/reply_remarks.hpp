// What a report says of output that is dated to a reply, for directories and mapped files alike.
#pragma once

namespace cinnabar::crash {

inline constexpr const char* kHiddenReplyRemark =
    "a sync followed a reply, and the client may have learnt of it before it printed; if "
    "the reply itself is the promise, print the line at once";
inline constexpr const char* kDatedBackRemark =
    "output counts as printed when the reply that led to it was sent on a socket or pipe; "
    "if that reply promises nothing, use --printed-only";

}  // namespace cinnabar::crash
