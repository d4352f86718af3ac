#include "test_program.hpp"

#include <cstdio>

namespace cinnabar {

namespace {

// A test that aborts or times out must not take its seed with it.
[[gnu::constructor]] void flush_each_line() {
    (void)std::setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
}

}  // namespace

std::string in_source_tree(std::string_view path) {
    return std::string(SOURCE_TREE "/").append(path);
}

std::string in_build_tree(std::string_view path) {
    return std::string(BUILD_TREE "/").append(path);
}

}  // namespace cinnabar

// UCX leaks 100 bytes when it connects to a worker that has just ended.
// NOLINTNEXTLINE(*-reserved-identifier,cert-dcl*,readability-identifier-naming)
extern "C" const char* __lsan_default_suppressions() {
    return "leak:libuct.so\n";
}

// OpenSSL caches a certificate's key identifiers at its first use, and publishes them with an
// atomic store. ThreadSanitizer cannot see that store in Debian's library, so it reports a race if
// two handshakes compare the identifiers of one authority.
// NOLINTNEXTLINE(*-reserved-identifier,cert-dcl*,readability-identifier-naming)
extern "C" const char* __tsan_default_suppressions() {
    return "race:ASN1_STRING_cmp\n";
}
