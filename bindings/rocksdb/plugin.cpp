// The entry points of libcinnabar_rocksdb.so: new_rocksdb_env, and the URI scheme cinnabar://.
#include <rocksdb/utilities/object_registry.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <bit>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <sstream>

#include "cinnabar/rocksdb.hpp"
#include "pool_file_system.hpp"

namespace cinnabar::rocks {

namespace {

uint64_t mebibytes_of(const std::string& name, const std::string& value) {
    uint64_t number = 0;
    const char* const end = value.data() + value.size();
    if (std::from_chars(value.data(), end, number).ptr != end || number < 16 || number > 255 << 10)
        throw_error(Errc::invalid_argument,
                    name + " must be a number of MiB from 16 to 261120, not '" + value + "'");
    return number << 20;
}

PoolOptions parse_uri(const std::string& uri) {
    constexpr std::string_view kScheme = "cinnabar://";
    std::istringstream rest(uri.starts_with(kScheme) ? uri.substr(kScheme.size()) : "");
    std::string path;
    std::getline(rest, path, '?');
    if (path.empty() || path.find('\0') != std::string::npos)
        throw_error(Errc::invalid_argument, "'" + uri + "' must have the form cinnabar://POOL");
    PoolOptions options{std::filesystem::absolute(path)};
    CreateOptions& sizes = options.create;
    std::optional<uint64_t> initial, maximum;
    for (std::string option; std::getline(rest, option, '&');) {
        const std::string name = option.substr(0, option.find('='));
        const std::string value = option.substr(std::min(name.size() + 1, option.size()));
        if (name == "size_mb" || name == "max_size_mb")
            (name == "size_mb" ? initial : maximum) = mebibytes_of(name, value);
        else if (name == "emulate" && (value == "cache_line" || value == "byte"))
            options.emulate = value == "byte" ? Emulate::byte : Emulate::cache_line;
        else if (option != "emulate=no")
            throw_error(
                Errc::invalid_argument,
                "unknown option '" + option +
                    "': use size_mb=N, max_size_mb=N or emulate=cache_line|byte|no, joined by &");
    }
    sizes.max_pool_bytes = maximum.value_or(std::max(sizes.max_pool_bytes, initial.value_or(0)));
    sizes.pool_bytes = initial.value_or(std::min(sizes.pool_bytes, sizes.max_pool_bytes));
    if (sizes.pool_bytes > sizes.max_pool_bytes)
        throw_error(Errc::invalid_argument, "size_mb exceeds max_size_mb");
    // Each new segment costs several syncs, which writers without `sync` would notice.
    sizes.segment_bytes =
        std::clamp<uint64_t>(std::bit_floor(sizes.pool_bytes / 32), 1 << 20, 16 << 20);
    return options;
}

// RocksDB's classes change between versions. The call reaches the program's own RocksDB, because
// that comes before this library's in the search order. The process cannot continue with both.
void require_same_version() {
    const std::string ours = std::to_string(ROCKSDB_MAJOR) + '.' + std::to_string(ROCKSDB_MINOR) +
                             '.' + std::to_string(ROCKSDB_PATCH);
    const std::string theirs = rocksdb::GetRocksVersionAsString(true);
    if (theirs == ours) return;
    std::fprintf(stderr,
                 "libcinnabar_rocksdb was built for RocksDB %s, but the program has %s: rebuild it "
                 "against that version\n",
                 ours.c_str(), theirs.c_str());
    std::_Exit(EXIT_FAILURE);
}

// The library is linked with -z initfirst, because the initialisers of two RocksDB libraries crash
// each other. So no initialiser of this library may need another library's, or the environment.
[[gnu::constructor]] void register_scheme() {
    using rocksdb::FileSystem;
    using rocksdb::ObjectLibrary;
    require_same_version();
    ObjectLibrary::Default()->AddFactory<FileSystem>(
        ObjectLibrary::PatternEntry("cinnabar", false).AddSeparator("://", false),
        [](const std::string& uri, std::unique_ptr<FileSystem>* made, std::string* problem) {
            const auto done = caught_any([&] { *made = new_pool_file_system(parse_uri(uri)); });
            if (!done) *problem = done.error().message;
            return made->get();
        });
}

}  // namespace
}  // namespace cinnabar::rocks

rocksdb::Status cinnabar::new_rocksdb_env(const std::string& uri,
                                          std::unique_ptr<rocksdb::Env>* env) {
    const auto done = caught_any([&] {
        *env = rocksdb::NewCompositeEnv(rocks::new_pool_file_system(rocks::parse_uri(uri)));
    });
    return done ? rocksdb::Status::OK() : rocksdb::Status::InvalidArgument(done.error().message);
}
