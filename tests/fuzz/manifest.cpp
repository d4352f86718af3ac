// Fuzzes the manifest of a restore point. The input changes bytes of a real one, whose checksums
// are then corrected. It must be refused, or encode to a manifest that decodes alike. The folder
// must then restore to a pool that opens, or fail with an error.
#include "backup/manifest.hpp"

#include <cstring>

#include "backup/folder.hpp"
#include "base/crc32c.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

constexpr size_t kHeaderBytes = 128;

struct Seed {
    backup::Folder folder{scratch("backup")};
    backup::Manifest manifest;

    Seed() {
        const std::filesystem::path pool = scratch("pool");
        must(Log::create(pool, {.pool_bytes = 8 << 20, .segment_bytes = 4 << 10}));
        Log log = must(Log::open(pool, emulated()));
        for (const std::string name : {"a", "b"}) {
            Stream stream = must(log.add_stream(name, Writers::one));
            must(log.add_service(name, name));
            for (int count = 0; count < 8; ++count)
                must(stream.append(bytes_of(std::string(700, 'x'))));
        }
        must(back_up(pool, folder.root()));
        manifest = folder.read_manifest(folder.list().points.back());
        manifest.pool.regions.push_back({0, 0, "region"});
    }
};

template <class T>
void store(std::vector<std::byte>& bytes, size_t offset, T value) {
    std::memcpy(&bytes[offset], &value, sizeof value);
}

void restore(const Seed& seed, Bytes bytes) {
    seed.folder.write(seed.folder.manifest_path(seed.manifest.time), bytes);
    (void)verify_backup(seed.folder.root());
    const std::filesystem::path directory =
        std::filesystem::temp_directory_path() / "fuzz.restored";
    std::filesystem::remove_all(directory);
    std::filesystem::create_directory(directory);
    if (restore_point(seed.folder.root(), directory / "pool",
                      {.pool_bytes = 8 << 20, .allow_partial = true, .allow_loss = true}))
        (void)Log::open(directory / "pool", emulated());
}

void run(FuzzedDataProvider& input) {
    static const Seed seed;
    std::vector<std::byte> bytes = backup::encode(seed.manifest);
    if (input.ConsumeBool())
        bytes.resize(input.ConsumeIntegralInRange(kHeaderBytes, 2 * bytes.size()));
    while (input.remaining_bytes() > 0) {
        const size_t offset = input.ConsumeIntegralInRange<size_t>(0, bytes.size() - 1);
        bytes[offset] = std::byte{input.ConsumeIntegral<uint8_t>()};
    }
    (void)backup::decode_manifest(bytes);
    store(bytes, 16, uint64_t{bytes.size() - kHeaderBytes});
    store(bytes, 112, backup::hash_of(Bytes(bytes).subspan(kHeaderBytes)));
    store(bytes, 124, crc32c(format::kSumSeed, bytes.data(), 124));
    const auto decoded = backup::decode_manifest(bytes);
    if (!decoded) return;
    CNB_CHECK(must(backup::decode_manifest(backup::encode(*decoded))) == *decoded);
    // A restore takes as long as hundreds of inputs. A replayed input is the first.
    static uint64_t inputs = 0;
    if (inputs++ % 8 == 0) restore(seed, bytes);
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    FuzzedDataProvider input(data, size);
    cinnabar::fuzz::run(input);
    return 0;
}
