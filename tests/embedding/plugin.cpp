// A plug-in with its own copy of the library, whose symbols it hides.
#include <cinnabar/log.hpp>

extern "C" bool append_to(const char* path) {
    if (!cinnabar::Log::create(path, {.pool_bytes = 16 << 20})) return false;
    auto log = cinnabar::Log::open(path);
    if (!log) return false;
    auto stream = log->add_stream("s", cinnabar::Writers::many);
    return stream && stream->append(std::as_bytes(std::span("ore", 3))) && log->close();
}
