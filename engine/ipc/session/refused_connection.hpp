// Counts and reports a connection that the direct link has refused.
#pragma once

#include "node/remote/admission.hpp"

namespace cinnabar::ipc {

inline void count_refused_connection(node::Admission& admission, const Error& error) {
    const node::Refused why = error.code == Errc::permission   ? node::Refused::identity
                              : error.code == Errc::over_limit ? node::Refused::limit
                                                               : node::Refused::malformed;
    admission.refuse(why, error.code, "a connection: " + error.message);
}

}  // namespace cinnabar::ipc
