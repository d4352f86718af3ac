#include "base/crash_place.hpp"

#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <string>

namespace cinnabar {

namespace {

struct Place {
    std::string name;
    std::atomic<int> times{0};  // still to come
};

Place place_from_environment() {
    const char* stated = std::getenv("CINNABAR_CRASH_AT");
    const std::string text = stated == nullptr ? "" : stated;
    const size_t colon = text.rfind(':');
    if (colon == std::string::npos) return {text, text.empty() ? 0 : 1};
    return {text.substr(0, colon), std::atoi(text.c_str() + colon + 1)};
}

}  // namespace

std::atomic<bool> detail::may_have_crash_place = true;

void detail::pass_crash_place(std::string_view verb, std::string_view what) {
    static Place place = place_from_environment();
    if (place.name.empty()) return may_have_crash_place.store(false);
    const bool is_here = what.empty()
                             ? place.name == verb
                             : place.name.size() == verb.size() + 1 + what.size() &&
                                   place.name.starts_with(verb) && place.name.ends_with(what);
    if (is_here && --place.times == 0) ::kill(::getpid(), SIGKILL);
}

}  // namespace cinnabar
