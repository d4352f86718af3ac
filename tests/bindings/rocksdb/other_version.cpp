// Stands for another RocksDB library, whose initialisers crash beside those of the plugin's own.
#include <rocksdb/version.h>

#include <cstdlib>

std::string rocksdb::GetRocksVersionAsString(bool) {
    return "99.0.0";
}

namespace {

[[gnu::constructor]] void crash_beside_another_version() {
    std::abort();
}

}  // namespace
