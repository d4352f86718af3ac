// The bytes of a manifest.
#include "backup/manifest.hpp"

#include "backup/point.hpp"
#include "base/crc32c.hpp"
#include "fixture.hpp"

namespace cinnabar::backup_test {
namespace {

using backup::decode_manifest;
using backup::encode;
using backup::Manifest;

class Manifests : public BackupTest {
  protected:
    Manifest real_one() {
        append(40);
        add_point();
        const backup::Folder folder(folder_);
        return folder.read_manifest(folder.list().points.back());
    }
};

TEST_F(Manifests, EveryFlippedBitAndEveryCutIsNoticed) {
    const Manifest manifest = real_one();
    std::vector<std::byte> bytes = encode(manifest);
    EXPECT_TRUE(must(decode_manifest(bytes)) == manifest);
    for (size_t at = 0; at < bytes.size(); ++at) {
        EXPECT_EQ(code_of(decode_manifest(Bytes(bytes).first(at))), Errc::truncated);
        bytes[at] ^= std::byte{4};
        EXPECT_EQ(code_of(decode_manifest(bytes)), Errc::corrupt) << at;
        bytes[at] ^= std::byte{4};
    }
}

TEST_F(Manifests, ALaterVersionStopsEveryVerb) {
    const Manifest manifest = real_one();
    std::vector<std::byte> bytes = encode(manifest);
    bytes[8] = std::byte{2};
    const uint32_t sum = crc32c(format::kSumSeed, bytes.data(), 124);
    std::memcpy(&bytes[124], &sum, sizeof sum);
    backup::Folder(folder_).write(files(".point").back(), bytes);
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::unsupported_version);
    EXPECT_EQ(code_of(restore()), Errc::unsupported_version);
    EXPECT_EQ(code_of(verify_backup(folder_)), Errc::unsupported_version);
    EXPECT_EQ(code_of(prune_backup(folder_, {})), Errc::unsupported_version);
}

TEST_F(Manifests, NonsenseWithRightChecksumsRestoresNothing) {
    const Manifest sound = real_one();
    const std::vector<std::function<void(Manifest&)>> changes = {
        [](Manifest& one) { one.pool.segment_bytes = 3000; },
        [](Manifest& one) { one.pool.streams[0].row = 64; },
        [](Manifest& one) { one.pool.streams[0].end += uint64_t{1} << 40; },
        [](Manifest& one) { one.pool.services[0].mark = UINT64_MAX; },
        [](Manifest& one) {
            one.pool.regions = {{0, 0, "a/.."}};
        },
        [](Manifest& one) {
            one.pool.regions = {{0, 100, "a"}};
        },
        [](Manifest& one) { one.pieces[0].bytes += 1 << 20; },
        [](Manifest& one) { one.pieces[0].end += 64; },
        [](Manifest& one) { one.pieces[1].generation += 1; },
        [](Manifest& one) { one.pieces.erase(one.pieces.begin() + 1); },
        [](Manifest& one) { one.is_full = false; },
    };
    for (const auto& change : changes) {
        Manifest forged = sound;
        change(forged);
        backup::Folder(folder_).write(files(".point").back(), encode(forged));
        EXPECT_EQ(code_of(restore()), Errc::corrupt) << &change - changes.data();
        EXPECT_FALSE(fs::exists(restored_));
    }
}

}  // namespace
}  // namespace cinnabar::backup_test
