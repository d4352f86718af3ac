// Random workloads. They check the recorder and the image against the real file system.
#include <sys/mman.h>
#include <sys/stat.h>

#include <array>
#include <cstdio>
#include <random>

#include "crashkit/directory/fixture.hpp"
#include "full_suite.hpp"

namespace cinnabar::crash::test {
namespace {

// Many of these calls fail, which must leave no trace.
void make_random_call(std::mt19937_64& random, bool syncs) {
    constexpr std::array names{"a", "b", "c", "d", "d/a", "d/b", "e", "e/a"};
    const char *one = names.at(random() % names.size()), *other = names.at(random() % names.size());
    const auto offset = static_cast<off_t>(random() % 40);
    const std::string bytes(1 + random() % 20, static_cast<char>('A' + random() % 26));
    const uint64_t kind = random() % (syncs ? 14 : 12);
    const int flags = kind == 0 ? O_CREAT : kind == 1 ? O_TRUNC : kind == 2 ? O_APPEND : 0;
    const int file = ::open(one, (kind < 12 ? O_RDWR : O_RDONLY) | flags, 0644);
    struct stat status = {};
    ssize_t result = 0;
    switch (kind) {
        case 4: result = ::ftruncate(file, offset); break;
        case 5: result = std::rename(one, other); break;
        case 6: result = ::link(one, other); break;
        case 7: result = std::remove(one); break;
        case 8: result = ::mkdir(one, 0755); break;
        case 9: result = ::renameat2(AT_FDCWD, one, AT_FDCWD, other, RENAME_EXCHANGE); break;
        case 10: result = ::fallocate(file, 0, offset, 5); break;
        case 11:
            if (::fstat(file, &status) == 0 && status.st_size > offset)
                static_cast<char*>(::mmap(nullptr, 64, PROT_WRITE, MAP_SHARED, file, 0))[offset] =
                    '#';
            break;
        case 12: result = ::fsync(file); break;
        case 13: sync_path("."); break;
        default: result = ::pwrite(file, bytes.data(), bytes.size(), offset);
    }
    static_cast<void>(result);
    ::close(file);
}

class RandomWorkload : public DirectoryTest {
  protected:
    void reset() const {
        fs::remove_all(db);
        given("a", "the first file has 33 bytes in it");
        given("b", "short");
        given("d/a", "inside a directory");
    }

    States all_states(uint64_t seed, int calls) const {
        reset();
        return states_of(
            [&] {
                std::mt19937_64 random(seed);
                for (int call = 0; call < calls; ++call) make_random_call(random, true);
                put(open_file("z", O_CREAT | O_TRUNC), "");
            },
            false);
    }

    static uint64_t seeds() { return is_full_suite() ? 60 : 6; }
};

// The recording must reproduce the directory, or states_of fails. The image is updated in place, so
// whatever a recovery changes must be undone for the next one.
TEST_F(RandomWorkload, ARecoveryThatChangesItsImageSeesTheSameStates) {
    options.search.images_per_crash_point_max = 12;
    options.search.recovery_crashes_max = 0;
    for (uint64_t seed = 1; seed <= seeds(); ++seed) {
        std::printf("seed %d\n", static_cast<int>(seed));
        options.model = seed % 2 == 0 ? FileModel::posix : FileModel::ext4;
        recover = listing_of;
        const States expected = all_states(seed, 40);
        EXPECT_TRUE(expected.contains(listing_of(db)));
        recover = [](const std::string& image) {
            std::string listing = listing_of(image);
            fs::current_path(image);
            std::mt19937_64 random(std::hash<std::string>()(listing));
            for (int call = 0; call < 8; ++call) make_random_call(random, false);
            return listing;
        };
        EXPECT_EQ(all_states(seed, 40), expected);
    }
}

// Both models allow a crash that loses nothing, so each prefix of the calls is a state.
TEST_F(RandomWorkload, EveryStateOfTheRealDirectoryAtASyncIsShown) {
    options.search.images_per_crash_point_max = 2;
    for (uint64_t seed = 1; seed <= 4 * seeds(); ++seed) {
        std::printf("seed %d\n", static_cast<int>(seed));
        options.model = seed % 2 == 0 ? FileModel::posix : FileModel::ext4;
        reset();
        const States shown = states_of(
            [&] {
                std::mt19937_64 random(seed);
                std::ofstream real(top / "real");
                const int idle = open_file("z", O_CREAT);
                for (int step = 0; step < 8; ++step) {
                    for (int call = 0; call < 6; ++call) make_random_call(random, true);
                    real << listing_of(db) << '\n';
                    must(::fdatasync(idle));
                }
            },
            false);
        std::ifstream real(top / "real");
        int count = 0;
        for (std::string state; std::getline(real, state); ++count)
            EXPECT_TRUE(shown.contains(state)) << state;
        EXPECT_EQ(count, 8);
    }
}

}  // namespace
}  // namespace cinnabar::crash::test
