// Errors for memory, threads and descriptors that the system refuses.
#pragma once

#include <new>
#include <string>
#include <system_error>

#include "base/memory_shortage.hpp"
#include "cinnabar/result.hpp"

namespace cinnabar {

inline constexpr const char* kMemoryAdvice =
    "; free some memory, or raise the limit (ulimit -v, ulimit -d, or ulimit -l after mlockall)";
inline constexpr const char* kDescriptorAdvice =
    "; close some files, or raise the limit of file descriptors (ulimit -n)";

// Returns the Result of `body`, or an error if the standard library throws because it gets no
// memory or no thread. `doing` completes "cannot", as in "open the log".
template <class Body>
auto catch_refusal(const char* doing, const Body& body) -> decltype(body()) {
    try {
        const OnMemoryShortage throws(OnMemoryShortage::fail);
        return body();
    } catch (const std::bad_alloc&) {
        return fail(Errc::no_memory,
                    std::string("cannot ") + doing + ": out of memory" + kMemoryAdvice);
    } catch (const std::system_error& error) {
        if (error.code() != std::errc::resource_unavailable_try_again) throw;
        return fail(Errc::no_resource,
                    std::string("cannot ") + doing +
                        ": the system refuses another thread; raise the limit of processes (ulimit "
                        "-u, pids.max) or of memory (ulimit -v, or ulimit -l after mlockall)");
    }
}

}  // namespace cinnabar
