// A pool with a mirror: corruption and loss of either file, and files that do not belong together.
#include "cinnabar/mirror.hpp"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>
#include <thread>

#include "log/anatomy.hpp"
#include "log/msync.hpp"

namespace {

// While this is set, a page that begins with kPoison counts as unreadable.
std::atomic<bool> has_poison{false};
constexpr std::string_view kPoison = "this page cannot be read";

}  // namespace

extern "C" int madvise(void* addr, size_t len, int advice) noexcept {
    const auto result = static_cast<int>(::syscall(SYS_madvise, addr, len, advice));
    if (result != 0 || advice != MADV_POPULATE_READ || !has_poison) return result;
    for (size_t page = 0; page < len; page += 4096)
        if (std::string_view(static_cast<char*>(addr) + page, kPoison.size()) == kPoison) {
            errno = EHWPOISON;
            return -1;
        }
    return 0;
}

namespace cinnabar::log_test {
namespace {

namespace fs = std::filesystem;

void overwrite(const fs::path& path, uint64_t offset, Bytes bytes) {
    std::fstream file(path, std::ios::binary | std::ios::in | std::ios::out);
    file.seekp(static_cast<std::streamoff>(offset));
    file.write(reinterpret_cast<const char*>(bytes.data()),
               static_cast<std::streamsize>(bytes.size()));
    ASSERT_TRUE(file.good());
}

class MirroredPool : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create(16 << 10);
        mirror_ = folder_ / "mirror";
        must(set_mirror(path_, mirror_));
        Log log = open();
        must(log.add_stream("s", Writers::one));
        service_ = must(log.add_service("s", "keeper"));
        append(log, 100);
        must(log.close());
    }
    static std::vector<std::byte> payload(uint64_t i) {
        return pattern(i, i % 20 == 19 ? 20'000 : 700);
    }
    void append(Log& log, uint64_t count) {
        Stream stream = must(log.stream("s"));
        while (count-- > 0) lsns_.push_back(must(stream.append(payload(lsns_.size()), lazy())));
        must(stream.force(lsns_.back()));
    }
    void append(uint64_t count) {
        Log log = open();
        append(log, count);
        must(log.close());
    }
    void expect_all_records(Log& log, std::optional<Lsn> from = {}) const {
        const std::vector<Read> records = read_all(must(log.stream("s")), from);
        ASSERT_EQ(lsns_in(records), lsns_);
        for (uint64_t i = 0; i < records.size(); ++i) ASSERT_EQ(records[i].payload, payload(i));
    }
    void expect_all_records(const fs::path& path) const {
        Log log = must(Log::open(path, read_only()));
        EXPECT_TRUE(log.report().clean());
        expect_all_records(log);
    }
    std::vector<Damage> findings(const fs::path& path) const {
        return must(must(Log::open(path, read_only())).check());
    }
    // Nothing is wrong, and each file has everything by itself.
    void expect_sound() const {
        ASSERT_EQ(findings(path_), std::vector<Damage>{});
        for (const fs::path& file : {path_, mirror_}) {
            const fs::path away = folder_ / "away";
            fs::rename(file, away);
            const fs::path other = file == path_ ? mirror_ : path_;
            expect_all_records(other);
            EXPECT_EQ(findings(other).size(), 1U);
            fs::rename(away, file);
        }
    }
    void expect_refusal(Errc code, const std::string& cause) {
        const auto before = file_bytes(path_);
        const auto opened = Log::open(path_, options());
        ASSERT_EQ(code_of(opened), code);
        EXPECT_TRUE(contains(opened.error().message, cause)) << opened.error().message;
        EXPECT_TRUE(file_bytes(path_) == before);
        EXPECT_EQ(open(read_only()).report().mirror_error.value().code, code);
    }
    void copy(const fs::path& from, const fs::path& to) const {
        fs::copy_file(folder_ / from, folder_ / to, fs::copy_options::overwrite_existing);
    }

    fs::path mirror_;
    ServiceId service_;
    std::vector<Lsn> lsns_;
};
INSTANTIATE_TEST_SUITE_P(Log, MirroredPool, ::testing::Values(kCacheLine), medium_name);

class MirroredAnywhere : public MirroredPool {};
INSTANTIATE_TEST_SUITE_P(Log, MirroredAnywhere, kBoth, medium_name);

TEST_P(MirroredAnywhere, BothFilesFollowAppendsTablesTruncationAndGrowth) {
    Log log = open_at(mirror_);
    EXPECT_EQ(log.mirror(), mirror_);
    must(log.add_stream("gone", Writers::many));
    must(log.remove_stream("gone"));
    EXPECT_EQ(must(log.new_life(service_)), 1U);
    lsns_.resize(90);
    must(must(log.stream("s")).truncate_after(lsns_.back()));
    for (const uint64_t bytes : {9 * kMegabyte, 10 * kMegabyte, 24 * kMegabyte}) {
        must(log.grow(bytes));
        append(log, 1000);
    }
    EXPECT_TRUE(must(log.check()).empty());
    must(log.close());
    EXPECT_EQ(fs::file_size(mirror_), 24 * kMegabyte);
    expect_sound();
    fs::remove(path_);
    must(set_mirror(mirror_, {}));
    Log alone = open_at(mirror_);
    EXPECT_EQ(alone.mirror(), fs::path());
    EXPECT_EQ(alone.streams().size(), 1U);
    EXPECT_EQ(must(alone.new_life(service_)), 2U);
}

TEST_P(MirroredAnywhere, AForceIsOneFenceOrTwoSyncs) {
    Log log = open();
    Stream stream = must(log.stream("s"));
    std::atomic<int> syncs = 0;
    before_msync = [&] { ++syncs; };
    must(stream.append(pattern(0, 256)));
    before_msync = {};
    EXPECT_EQ(stream.counters().fences, 1U);
    EXPECT_EQ(syncs, GetParam().emulate == Emulate::no ? 2 : 0);
}

TEST_P(MirroredPool, CorruptionAnywhereInOneFileLosesNothing) {
    const auto seed = static_cast<uint64_t>(::testing::UnitTest::GetInstance()->random_seed());
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::mt19937_64 random(seed);
    const Anatomy anatomy(path_);
    const uint64_t first = anatomy.all_segments[0];
    // Each of these ranges begins with bytes that something verifies.
    const std::vector<uint64_t> places{0,
                                       4096,
                                       6144,
                                       8192,
                                       3153920,
                                       anatomy.catalogue,
                                       anatomy.catalogue + 512,
                                       anatomy.catalogue + 4096,
                                       anatomy.stream_row(0),
                                       anatomy.service_row(0),
                                       anatomy.mark(0),
                                       first - 512,
                                       anatomy.segment("s", 0),
                                       anatomy.frame("s", 0),
                                       anatomy.frame("s", lsns_[19].value),
                                       anatomy.frame("s", lsns_[50].value),
                                       anatomy.segment("s", anatomy.end.at("s") / anatomy.span()),
                                       anatomy.frame("s", lsns_.back().value)};
    copy("pool", "pool.sound");
    copy("mirror", "mirror.sound");
    for (const fs::path& file : {path_, mirror_})
        for (const uint64_t place : places) {
            const size_t length = std::array<size_t, 4>{64, 4096, 8192, 65536}.at(random() % 4);
            const bool is_zero = random() % 2 == 0;
            SCOPED_TRACE(file.string() + ": " + std::to_string(length) +
                         (is_zero ? " zeros at " : " bytes at ") + std::to_string(place));
            copy("pool.sound", "pool");
            copy("mirror.sound", "mirror");
            overwrite(file, place,
                      is_zero ? std::vector<std::byte>(length) : pattern(random(), length));
            expect_all_records(path_);
            const std::vector<Damage> found = findings(path_);
            // An emptied log of libpmemobj is zeros.
            EXPECT_TRUE(!found.empty() || (is_zero && place == 8192));
            for (const Damage& one : found) {
                EXPECT_TRUE(one.repairable) << log::words_of(one);
                EXPECT_EQ(one.in_mirror, file == mirror_) << log::words_of(one);
            }
            if (random() % 2 == 0) {
                Log log = open();
                expect_all_records(log);
            }
            must(repair_pool(path_));
            expect_sound();
        }
}

TEST_P(MirroredPool, EachFileMakesUpForTheOther) {
    const Anatomy anatomy(path_);
    for (size_t i = 0; i < lsns_.size(); ++i)
        flip_byte(i % 2 == 0 ? path_ : mirror_, anatomy.frame("s", lsns_[i].value) + 40);
    expect_all_records(path_);
    for (const auto make : {copy_pool, salvage_pool}) {
        fs::remove(folder_ / "copy");
        must(make(path_, folder_ / "copy", {}));
        expect_all_records(folder_ / "copy");
        EXPECT_TRUE(findings(folder_ / "copy").empty());
    }
    EXPECT_EQ(findings(path_).size(), lsns_.size());
    EXPECT_EQ(must(repair_pool(mirror_)).repaired.size(), lsns_.size());
    expect_sound();
}

TEST_P(MirroredPool, AFileWithoutItsCatalogueStillGivesItsFrames) {
    const Anatomy anatomy(path_);
    for (const fs::path& headless : {path_, mirror_}) {
        const fs::path other = headless == path_ ? mirror_ : path_;
        overwrite(headless, 0, pattern(1, anatomy.all_segments[0]));
        flip_byte(other, anatomy.frame("s", lsns_[50].value) + 40);
        expect_all_records(other);
        EXPECT_EQ(must(repair_pool(other)).rebuilt, fs::path());
        expect_sound();
    }
}

TEST_P(MirroredPool, ARemnantIsKeptWhileTheOtherFileIsCorrupt) {
    flip_byte(path_, Anatomy(path_).frame("s", lsns_[5].value) + 40);
    fs::resize_file(mirror_, 8192);
    EXPECT_EQ(code_of(repair_pool(path_)), Errc::corrupt);
    EXPECT_EQ(fs::file_size(mirror_), 8192U);
}

TEST_P(MirroredPool, TheHeadsOfBothFilesAreRepairedAtOnce) {
    const uint64_t catalogue = Anatomy(path_).catalogue;
    for (const fs::path& file : {path_, mirror_}) {
        overwrite(file, file == path_ ? 1273856 : 2328576, pattern(1, 8192));  // Transaction logs.
        flip_byte(file, catalogue + (file == path_ ? 40 : 41));
    }
    must(repair_pool(path_));
    expect_sound();
}

TEST_P(MirroredPool, ARebuiltFileIsBehindItsLinkAndHasThePoolsMode) {
    constexpr auto kMode = fs::perms::owner_read | fs::perms::owner_write | fs::perms::group_read;
    fs::permissions(path_, kMode);
    fs::create_directory(folder_ / "device");
    fs::remove(mirror_);
    fs::create_symlink("device/mirror", mirror_);
    must(repair_pool(path_));
    fs::resize_file(mirror_, 0);
    must(repair_pool(path_));
    EXPECT_TRUE(fs::is_symlink(mirror_));
    EXPECT_EQ(fs::status(folder_ / "device" / "mirror").permissions(), kMode);
    expect_sound();

    fs::create_directory(folder_ / "start");
    must(set_mirror(folder_ / "start/../pool", folder_ / "start/../second"));
    fs::remove(folder_ / "start");
    EXPECT_EQ(open().mirror(), folder_ / "second");
}

TEST_P(MirroredPool, AFrameThatIsCorruptInBothIsReportedAndKept) {
    const uint64_t frame = Anatomy(path_).frame("s", lsns_[5].value);
    flip_byte(path_, frame + 40);
    flip_byte(mirror_, frame + 400);
    EXPECT_TRUE(must(repair_pool(path_)).repaired.empty());
    const std::vector<Damage> found = findings(path_);
    ASSERT_EQ(found.size(), 1U);
    EXPECT_FALSE(found[0].repairable);
    EXPECT_EQ(found[0].lsn, lsns_[5]);
}

TEST_P(MirroredPool, ReadersBackupAndArchiveUseTheMirrorBesideAWriter) {
    const Anatomy anatomy(path_);
    Log log = open();
    must(log.set_archive(folder_ / "archive"));
    flip_byte(path_, anatomy.frame("s", lsns_[3].value) + 40);
    overwrite(path_, anatomy.segment("s", 2), pattern(1, 4096));
    flip_byte(mirror_, anatomy.frame("s", lsns_[70].value) + 40);
    expect_all_records(log);
    expect_all_records(path_);
    for (const std::vector<Damage>& found : {must(log.check()), findings(path_)}) {
        EXPECT_TRUE(std::ranges::all_of(found, &Damage::repairable));
        EXPECT_EQ(std::ranges::count_if(found, &Damage::in_mirror), 1);
    }
    must(copy_pool(path_, folder_ / "backup"));
    expect_all_records(folder_ / "backup");
    EXPECT_EQ(code_of(repair_pool(mirror_)), Errc::locked);
    must(log.release(service_, lsns_.back()));
    expect_all_records(log, Lsn{0});
}

TEST_P(MirroredPool, ATruncatedFileIsMadeWhole) {
    const Anatomy anatomy(path_);
    for (const fs::path& file : {path_, mirror_})
        for (const uint64_t bytes :
             {kPoolBytes - 4096, anatomy.segment("s", 3) + 4096, anatomy.catalogue + 8192}) {
            SCOPED_TRACE(file.string() + " cut to " + std::to_string(bytes));
            fs::resize_file(file, bytes);
            expect_all_records(path_);
            EXPECT_FALSE(findings(path_).empty());
            append(1);
            expect_sound();
        }
}

TEST_P(MirroredPool, AnUnreadablePageIsReplacedBeforeItIsUsed) {
    const Anatomy anatomy(path_);
    const Bytes poison = std::as_bytes(std::span(kPoison));
    const uint64_t free_page = anatomy.all_segments[30] + 8192;
    for (const fs::path& file : {path_, mirror_})
        overwrite(file, free_page + (file == path_ ? 0 : 4096), poison);
    overwrite(path_, anatomy.catalogue + 4096, poison);
    has_poison = true;
    expect_all_records(path_);
    EXPECT_EQ(findings(path_).at(0).verdict, "corrupt_unreadable");
    {
        OpenOptions with = options();
        with.spare_segments = 40;
        must(open(with).close());
    }
    has_poison = false;
    for (const fs::path& file : {path_, mirror_})
        EXPECT_THROW(offset_in_file(file, copy_of(poison)), std::runtime_error);
    expect_sound();
}

TEST_P(MirroredPool, ALostFileIsReportedAndRebuilt) {
    fs::remove(mirror_);
    expect_refusal(Errc::mirror_lost, "check --repair");
    EXPECT_EQ(findings(path_).at(0).verdict, "missing_mirror");
    EXPECT_EQ(must(repair_pool(path_)).rebuilt, mirror_);
    append(5);
    overwrite(path_, 0, std::vector<std::byte>(kPoolBytes));
    expect_all_records(mirror_);
    EXPECT_EQ(code_of(Log::open(mirror_, options())), Errc::mirror_lost);
    EXPECT_EQ(code_of(repair_pool(mirror_)), Errc::mirror_lost) << "a size proves nothing";
    fs::resize_file(path_, 0);
    EXPECT_EQ(must(repair_pool(mirror_)).rebuilt, path_);
    append(5);
    expect_sound();

    Log log = open();
    fs::remove(mirror_);
    EXPECT_EQ(code_of(log.check()), Errc::mirror_lost);
    EXPECT_EQ(code_of(log.close()), Errc::mirror_lost);
    std::ofstream(mirror_) << "a file that has nothing to do with the pool";
    EXPECT_EQ(code_of(repair_pool(path_)), Errc::mirror_lost);
    must(set_mirror(path_, {}));
    append(5);
    expect_all_records(path_);
}

TEST_P(MirroredPool, AStaleFileIsRefused) {
    copy("mirror", "old mirror");
    copy("pool", "old pool");
    append(5);
    copy("old mirror", "mirror");
    expect_refusal(Errc::mirror_mismatch, "is stale");
    const uint64_t frame = Anatomy(path_).frame("s", lsns_[0].value);
    flip_byte(path_, frame + 40);
    EXPECT_EQ(code_of(repair_pool(path_)), Errc::corrupt);
    flip_byte(path_, frame + 40);
    EXPECT_EQ(must(repair_pool(path_)).rebuilt, mirror_);
    expect_sound();

    copy("old pool", "pool");
    expect_refusal(Errc::mirror_mismatch, "the pool '" + path_.string() + "' is stale");
    EXPECT_EQ(code_of(repair_pool(path_)), Errc::mirror_mismatch);
    EXPECT_EQ(code_of(set_mirror(path_, mirror_)), Errc::mirror_mismatch);
    expect_all_records(mirror_);
}

TEST_P(MirroredPool, AFileThatMissedTheEndOfAKilledRunCatchesUp) {
    Log log = open();
    copy("mirror", "early");
    append(log, 200);
    copy("pool", "killed");
    must(log.close());
    copy("early", "mirror");
    copy("killed", "pool");
    append(1);
    expect_sound();
}

TEST_P(MirroredPool, NoOtherPoolsFileIsEverWritten) {
    must(Log::create(folder_ / "other", {.pool_bytes = kPoolBytes, .segment_bytes = 16 << 10}));
    EXPECT_EQ(code_of(repair_pool(folder_ / "other")), Errc::invalid_argument);
    EXPECT_EQ(code_of(set_mirror(folder_ / "other", mirror_)), Errc::already_exists);
    EXPECT_EQ(code_of(set_mirror(path_, folder_ / "other")), Errc::already_exists);
    EXPECT_EQ(code_of(set_mirror(path_, path_)), Errc::invalid_argument);
    EXPECT_EQ(code_of(set_mirror(path_, folder_ / "no folder" / "mirror")), Errc::not_found);
    EXPECT_EQ(code_of(set_mirror(path_, folder_ / std::string(480, 'x'))), Errc::invalid_argument);
    copy("pool", "duplicate");
    EXPECT_EQ(code_of(Log::open(folder_ / "duplicate", options())), Errc::mirror_mismatch);
    EXPECT_EQ(code_of(set_mirror(folder_ / "duplicate", mirror_)), Errc::already_exists);
    expect_sound();

    must(set_mirror(folder_ / "other", folder_ / "other mirror"));
    copy("other mirror", "mirror");
    expect_refusal(Errc::mirror_mismatch, "another pool");
    EXPECT_EQ(code_of(repair_pool(path_)), Errc::mirror_mismatch);
    EXPECT_TRUE(file_bytes(mirror_) == file_bytes(folder_ / "other mirror"));
}

TEST_P(MirroredPool, MovedFilesArePairedAgainAndAFormerMirrorIsNot) {
    flip_byte(path_, Anatomy(path_).frame("s", lsns_[0].value) + 40);
    fs::rename(std::exchange(path_, folder_ / "moved pool"), folder_ / "moved pool");
    fs::rename(std::exchange(mirror_, folder_ / "moved mirror"), folder_ / "moved mirror");
    expect_refusal(Errc::mirror_lost, "cinnabar mirror");
    must(set_mirror(path_, mirror_));
    must(set_mirror(path_, {}));
    expect_all_records(path_);
    append(5);
    const fs::path former = std::exchange(mirror_, folder_ / "new mirror");
    EXPECT_EQ(code_of(set_mirror(path_, former)), Errc::already_exists);
    must(set_mirror(path_, mirror_));
    EXPECT_EQ(code_of(set_mirror(path_, former)), Errc::mirror_mismatch);
    expect_sound();
}

TEST_P(MirroredAnywhere, AKilledWriterLeavesAPairThatChecksClean) {
    for (int round = 0; round < 6; ++round) {
        std::array<int, 2> ready = {};
        ASSERT_EQ(::pipe(ready.data()), 0);
        const pid_t child = ::fork();
        if (child == 0) {
            Log log = open();
            Stream stream = must(log.stream("s"));
            for (uint64_t i = 0;; ++i) {
                const Lsn lsn = must(stream.append(pattern(i, 3000)));
                if (i % 16 == 0) must(log.release(service_, lsn));
                if (i == 20 && ::write(ready[1], &lsn, sizeof lsn) < 0) ::_exit(1);
            }
        }
        ::close(ready[1]);
        Lsn acknowledged;
        ASSERT_EQ(::read(ready[0], &acknowledged, sizeof acknowledged), 8);
        ::close(ready[0]);
        EXPECT_EQ(findings(path_), std::vector<Damage>{});
        ::kill(child, SIGKILL);
        ::waitpid(child, nullptr, 0);
        EXPECT_EQ(findings(path_), std::vector<Damage>{});
        EXPECT_GT(must(open().stream("s")).durable(), acknowledged);
        EXPECT_EQ(findings(path_), std::vector<Damage>{});
    }
}

}  // namespace
}  // namespace cinnabar::log_test
