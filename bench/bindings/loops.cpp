// The loops in C++ and C that calls.py compares with its own, each on a pool of its own.
#include <cinnabar.h>

#include <cinnabar/log.hpp>

namespace {

using namespace cinnabar;

std::optional<Log> cpp_log;
std::optional<Stream> cpp_stream;
cnb_log* c_log;
cnb_stream* c_stream;

}  // namespace

// Each says whether all went well. The pools have the stream "ore", and service 1.
extern "C" {

bool open_pools(const char* for_cpp, const char* for_c) {
    OpenOptions options;
    options.emulate = Emulate::cache_line;
    cpp_stream = cpp_log.emplace(Log::open(for_cpp, options).value()).stream("ore").value();
    cnb_open_options stated = {};
    stated.size = sizeof stated;
    stated.emulate = CNB_EMULATE_CACHE_LINE;
    return cnb_log_open(for_c, &stated, &c_log) == CNB_OK &&
           cnb_stream_open(c_log, "ore", 0, &c_stream) == CNB_OK;
}

bool release_both() {
    cnb_stream_state state = {};
    state.size = sizeof state;
    return cpp_log->release({1}, cpp_stream->durable()) &&
           cnb_stream_get_state(c_stream, &state) == CNB_OK &&
           cnb_log_release(c_log, 1, state.durable) == CNB_OK;
}

// `lazy`: but for the last one.
bool append_cpp(const std::byte* records, unsigned bytes, unsigned count, bool lazy) {
    for (unsigned i = 0; i < count; ++i) {
        const AppendOptions options{lazy && i + 1 < count ? Durability::lazy : Durability::forced};
        if (!cpp_stream->append({records + size_t{i} * bytes, bytes}, options)) return false;
    }
    return true;
}

bool append_c(const std::byte* records, unsigned bytes, unsigned count, bool lazy) {
    const cnb_append_options later{sizeof later, CNB_APPEND_LAZY, 0, 0, 0, nullptr};
    for (unsigned i = 0; i < count; ++i) {
        const cnb_append_options* options = lazy && i + 1 < count ? &later : nullptr;
        if (cnb_stream_append(c_stream, records + size_t{i} * bytes, bytes, options, nullptr) !=
            CNB_OK)
            return false;
    }
    return true;
}

}  // extern "C"
