// Archiving released segments, reading them, and restoring a pool from them.
#include <sys/stat.h>

#include "cinnabar/copy.hpp"
#include "log/fixture.hpp"

namespace cinnabar::log_test {
namespace {

namespace fs = std::filesystem;

class Archived : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create(16 << 10);
        archive_ = folder_ / "archive";
        log_.emplace(open());
        stream_.emplace(must(log_->add_stream("s", Writers::one)));
        service_ = must(log_->add_service("s", "keeper"));
        must(log_->set_archive(archive_));
    }
    // Record i is the pattern i. Some are large.
    void append(uint64_t count) {
        while (count-- > 0) lsns_.push_back(must(stream_->append(payload(lsns_.size()), lazy())));
        must(stream_->force(lsns_.back()));
    }
    static std::vector<std::byte> payload(uint64_t i) {
        return pattern(i, i % 20 == 19 ? 20'000 : 1000);
    }
    void expect_records(const std::vector<Read>& records, uint64_t first, uint64_t end) const {
        ASSERT_EQ(records.size(), end - first);
        for (uint64_t i = first; i < end; ++i) {
            ASSERT_EQ(records[i - first].lsn, lsns_[i]);
            ASSERT_EQ(records[i - first].payload, payload(i));
        }
    }
    std::vector<fs::path> segment_files() const {
        std::vector<fs::path> files;
        for (const auto& entry : fs::directory_iterator(archive_))
            if (entry.path().extension() == ".segment") files.push_back(entry.path());
        std::ranges::sort(files);
        return files;
    }
    Result<std::vector<Read>> restored(RestoreOptions with, const std::string& stream = "s") {
        with.allow_unproved = true;  // Each refusal here must rest on evidence.
        const fs::path path = folder_ / "restored";
        fs::remove(path);
        return restore_pool(folder_ / "backup", archive_, path, with).map([&](const CopyReport&) {
            Log log = open_at(path);
            EXPECT_TRUE(must(log.check()).empty());
            EXPECT_TRUE(log.archive().empty());
            return read_all(must(log.stream(stream)));
        });
    }

    fs::path archive_;
    std::optional<Log> log_;
    std::optional<Stream> stream_;
    ServiceId service_;
    std::vector<Lsn> lsns_;
};
INSTANTIATE_TEST_SUITE_P(Log, Archived, ::testing::Values(kCacheLine), medium_name);

TEST_P(Archived, ARestoreNeedsTheBackupOnlyUpToItsLsn) {
    append(100);
    must(copy_pool(path_, folder_ / "backup"));
    flip_byte(folder_ / "backup", offset_in_file(folder_ / "backup", payload(50)));
    EXPECT_EQ(code_of(restored({})), Errc::corrupt);
    EXPECT_EQ(code_of(restored({.until = lsns_[50]})), Errc::corrupt);
    expect_records(must(restored({.until = lsns_[49]})), 0, 50);
}

TEST_P(Archived, ARefusedReleaseArchivesNothing) {
    const ServiceId ahead = must(log_->add_service("s", "ahead"));
    append(200);
    must(log_->release(ahead, lsns_.back()));
    for (const uint64_t lsn : {lsns_.back().value + 1, lsns_.back().value * 2}) {
        EXPECT_EQ(code_of(log_->release(service_, Lsn{lsn})), Errc::invalid_argument);
        EXPECT_TRUE(segment_files().empty());
    }
    must(log_->release(service_, lsns_.back()));
    EXPECT_FALSE(segment_files().empty());
}

TEST_P(Archived, ARunnerThatStopsEarlyLeavesNoFileAndNoVerdict) {
    append(100);
    const BulkRunner stops = [](const BulkJob& job) {
        if (job.items == 0) return;
        job.prepare(0);
        job.finish(0);
    };
    EXPECT_EQ(code_of(log_->check(stops)), Errc::aborted);
    EXPECT_EQ(code_of(copy_pool(path_, folder_ / "backup", {.runner = stops})), Errc::aborted);
    EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 2);
}

TEST_P(Archived, ReadersCrossFromTheArchiveIntoThePool) {
    Log beside = open(read_only());
    Reader overtaken = must(must(beside.stream("s")).read());
    while (stream_->appended().value < kPoolBytes) {
        append(100);
        must(log_->release(service_, lsns_[lsns_.size() - 30]));
    }
    EXPECT_EQ(beside.archive(), archive_);
    EXPECT_EQ(must(overtaken.next())->lsn, lsns_[0]);
    for (const Stream& stream : {*stream_, must(beside.stream("s"))}) {
        expect_records(read_all(stream), lsns_.size() - 30, lsns_.size());
        expect_records(read_all(stream, must(stream.oldest())), 0, lsns_.size());
        Reader reader = must(stream.read(lsns_[40]));
        for (int i = 39; i >= 0; --i)
            ASSERT_EQ(must(reader.previous())->lsn, lsns_[static_cast<size_t>(i)]);
        EXPECT_FALSE(must(reader.previous()));
    }
    EXPECT_EQ(code_of(stream_->carry_forward({&lsns_[0], 1})), Errc::below_low_water);
}

TEST_P(Archived, AnArchiveThatFailsHoldsTheSpace) {
    append(100);
    fs::rename(archive_, folder_ / "unmounted");
    const uint32_t free = log_->segments_free();
    EXPECT_EQ(code_of(log_->release(service_, lsns_[90])), Errc::not_found);
    EXPECT_EQ(log_->segments_free(), free);
    EXPECT_EQ(stream_->low_water(), Lsn{0});
    EXPECT_TRUE(contains(stream_->append(std::vector<std::byte>(kPoolBytes)).error().message,
                         "the archive holds space back"));
    must(log_->set_archive(archive_ = folder_ / "unmounted"));
    must(log_->release(service_, lsns_[90]));
    expect_records(read_all(*stream_, Lsn{0}), 0, 100);
    must(log_->set_archive({}));
    EXPECT_EQ(code_of(stream_->read(Lsn{0})), Errc::below_low_water);
}

TEST_P(Archived, EveryWayOfFreeingASegmentArchivesIt) {
    append(100);
    must(copy_pool(path_, folder_ / "backup"));
    const ServiceId ahead = must(log_->add_service("s", "ahead", HoldFrom::durable));
    EXPECT_TRUE(segment_files().empty());
    must(log_->remove_service(service_));
    expect_records(read_all(*stream_, Lsn{0}), 0, 100);
    must(log_->remove_service(ahead));
    append(100);
    const size_t before = segment_files().size();
    must(log_->remove_service(must(log_->add_service("s", "first", HoldFrom::durable))));
    EXPECT_GT(segment_files().size(), before);
    append(5);
    stream_.reset();
    must(log_->remove_stream("s"));
    expect_records(must(restored({})), 0, 205);
}

TEST_P(Archived, RestoreContinuesABackupUpToAnLsn) {
    append(100);
    must(log_->release(service_, lsns_[50]));
    must(copy_pool(path_, folder_ / "backup"));
    expect_records(must(restored({})), 50, 100);
    append(200);
    std::vector<Lsn> batch(3);
    const auto member = pattern(0, 100);
    must(stream_->append_batch(std::vector<Bytes>(3, member), {.atomic = true}, batch));
    must(log_->release(service_, must(stream_->append(pattern(0, 100'000)))));
    must(log_->release(service_, Lsn{stream_->durable().value - 50'048}));

    for (const uint64_t last : {50, 70, 119, 120, 299})
        expect_records(must(restored({.until = lsns_[last]})), 50, last + 1);
    expect_records(must(restored({.until = batch[1]})), 50, 300);
    EXPECT_EQ(must(restored({})).back().lsn, batch[2]);
    expect_records(must(restored({.until = lsns_[10], .with_released = true})), 0, 11);
    EXPECT_EQ(code_of(restored({.until = lsns_[10]})), Errc::below_low_water);
    EXPECT_EQ(code_of(restored({.until = stream_->durable()})), Errc::never_appended);
    EXPECT_EQ(code_of(restored({.until = lsns_[60], .stream = "other"})), Errc::not_found);
    EXPECT_EQ(code_of(restore_pool(path_, archive_, folder_ / "new")), Errc::locked);
}

TEST_P(Archived, RestoreFollowsATruncationAndALaterStream) {
    append(100);
    must(copy_pool(path_, folder_ / "backup"));
    must(stream_->truncate_after(lsns_[29]));
    must(log_->release(service_, append_patterns(*stream_, 0, 1, 40'000).back()));
    must(log_->release(service_, stream_->durable()));
    Stream later = must(log_->add_stream("later", Writers::one));
    const ServiceId its = must(log_->add_service("later", "its"));
    must(log_->release(its, append_patterns(later, 0, 50, 1000).back()));
    expect_records(must(restored({})), 0, 30);
    EXPECT_GE(must(restored({}, "later")).size(), 30u);
    EXPECT_EQ(code_of(restored({.until = lsns_[5]})), Errc::invalid_argument);
}

TEST_P(Archived, RestoreKeepsARemovedStreamAndItsSuccessor) {
    append(30);
    must(copy_pool(path_, folder_ / "backup"));
    must(log_->remove_service(service_));
    const auto before_removal = as_killed();
    stream_.reset();
    must(log_->remove_stream("s"));
    Stream again = must(log_->add_stream("s", Writers::one));
    must(log_->release(must(log_->add_service("s", "its")),
                       append_patterns(again, 0, 50, 1000).back()));
    expect_records(must(restored({})), 0, 30);
    EXPECT_GE(must(restored({}, "stream-2")).size(), 30u);

    // After a crash before the removal, the stream goes on in a segment that is archived already.
    for (const fs::path& file : segment_files())
        if (file.filename().native().starts_with("2-")) fs::remove(file);
    Log crashed = open_at(before_removal);
    Stream old = must(crashed.stream("s"));
    const ServiceId keeper = must(crashed.add_service("s", "keeper"));
    must(crashed.release(keeper, append_patterns(old, 0, 50, 1000).back()));
}

TEST_P(Archived, AMissingOrCorruptSegmentIsAnError) {
    append(1);
    must(copy_pool(path_, folder_ / "backup"));
    append(199);
    must(log_->release(service_, lsns_[190]));
    const auto reading = [&] {
        Reader reader = must(stream_->read(must(stream_->oldest())));
        auto record = reader.next();
        while (record && *record) record = reader.next();
        return code_of(record);
    };
    const std::vector<fs::path> files = segment_files();
    flip_byte(files[5], 2000);
    EXPECT_EQ(reading(), Errc::corrupt);
    EXPECT_EQ(code_of(restored({})), Errc::corrupt);
    fs::resize_file(files[5], 100);
    EXPECT_EQ(reading(), Errc::corrupt);
    fs::remove(files[5]);
    EXPECT_EQ(reading(), Errc::corrupt);
    EXPECT_TRUE(contains(restored({}).error().message, files[5].filename()));
    EXPECT_FALSE(fs::exists(folder_ / "restored"));
    expect_records(must(restored({.until = lsns_[10]})), 0, 11);
    // The oldest segments may be deleted.
    for (size_t i = 0; i < 5; ++i) fs::remove(files[i]);
    EXPECT_EQ(reading(), Errc{});
    EXPECT_EQ(code_of(stream_->read(lsns_[0])), Errc::below_low_water);
}

TEST_P(Archived, ASegmentThatCannotBeComparedIsNeitherReplacedNorIgnored) {
    Log twin = open_at(as_killed());
    append(100);
    must(log_->release(service_, lsns_.back()));
    Stream its = must(twin.stream("s"));
    const Lsn last = append_patterns(its, 500, 200, 900).back();
    const std::vector<fs::path> files = segment_files();
    for (const fs::path& file : files) {
        fs::remove(file);
        fs::create_symlink(file, file);
    }
    EXPECT_FALSE(twin.set_archive(archive_));
    fs::remove(files.back());
    std::ofstream(files.back()) << "corrupt";  // The check of the newest segment then passes.
    const auto released = twin.release(service_, last);
    ASSERT_FALSE(released);
    EXPECT_PRED2(contains, released.error().message, files.front());
    EXPECT_TRUE(fs::is_symlink(files.front()));
    for (const fs::path& file : files)
        if (fs::is_symlink(file)) fs::remove(file);
    must(twin.release(service_, last));
}

TEST_P(Archived, UnreadableEndsOrRunsStopARestoreAndAreKept) {
    append(1);
    must(copy_pool(path_, folder_ / "backup"));
    for (const fs::path& file : {archive_ / "ends", archive_ / "runs"}) {
        fs::remove(file);
        fs::create_symlink(file, file);
        append(50);
        must(log_->release(service_, lsns_.back()));
        const auto notes = open_at(as_killed()).report().notes;
        EXPECT_TRUE(std::ranges::any_of(notes, [&](auto& note) { return contains(note, file); }));
        EXPECT_TRUE(fs::is_symlink(file));
        const auto refused = restored({});
        ASSERT_FALSE(refused) << file;
        EXPECT_PRED2(contains, refused.error().message, file);
        fs::remove(file);
        must(restored({}));
    }
}

TEST_P(Archived, AnotherPoolCannotUseIt) {
    append(5);
    must(Log::create(folder_ / "backup", {.pool_bytes = kPoolBytes, .segment_bytes = 4096}));
    EXPECT_EQ(code_of(open_at(folder_ / "backup").set_archive(archive_)), Errc::invalid_argument);
    EXPECT_EQ(features_of(folder_ / "backup"), 0u);
    EXPECT_EQ(code_of(restored({})), Errc::invalid_argument);

    // A copy of the file has the same id and the same archive.
    Log twin = open_at(as_killed());
    append(100);
    must(log_->release(service_, lsns_.back()));
    Stream its = must(twin.stream("s"));
    EXPECT_EQ(code_of(twin.release(service_, append_patterns(its, 500, 100, 900).back())),
              Errc::already_exists);
    expect_records(read_all(*stream_, Lsn{0}), 0, 105);
}

// The two histories have records of equal sizes, which differ in one byte.
TEST_P(Archived, RestoreRefusesTheBackupOfAnotherHistory) {
    append(50);
    const fs::path clone = as_killed();
    append(150);
    must(log_->release(service_, lsns_.back()));
    Log other = open_at(clone);
    fs::remove(archive_ / "runs");  // Only the records can tell then.
    Stream its = must(other.stream("s"));
    for (const bool differs : {false, true}) {
        auto record = payload(differs ? 51 : 50);
        if (differs) record[900] ^= std::byte{1};
        must(its.append(record, lazy()));
        must(its.force(lsns_[differs ? 51 : 50]));
        fs::remove(folder_ / "backup");
        must(copy_pool(clone, folder_ / "backup"));
        EXPECT_EQ(code_of(restored({})), differs ? Errc::invalid_argument : Errc{});
    }
    EXPECT_FALSE(fs::exists(folder_ / "restored"));
}

// The backup is of the very run that the archive's writer followed, but from after the snapshot.
TEST_P(Archived, RestoreRefusesAHistoryThatBeganWithinTheRunOfTheBackup) {
    must(log_->add_stream("second", Writers::one));
    const ServiceId its = must(log_->add_service("second", "its"));
    append(5);
    const fs::path snapshot = as_killed();
    must(copy_pool(path_, folder_ / "backup"));
    append(1);
    Log other = open_at(snapshot);
    Stream second = must(other.stream("second"));
    must(other.release(its, append_patterns(second, 0, 50, 1000).back()));
    expect_records(must(restored({})), 0, 5);
    fs::remove(folder_ / "backup");
    must(copy_pool(path_, folder_ / "backup"));
    EXPECT_EQ(code_of(restored({})), Errc::invalid_argument);
}

TEST_P(Archived, APoolThatWasRolledBackAddsNoOtherStreamToIt) {
    must(log_->add_stream("second", Writers::one));
    const ServiceId its = must(log_->add_service("second", "its"));
    const fs::path snapshot = as_killed();
    append(100);
    must(log_->release(service_, lsns_.back()));
    Log old = open_at(snapshot);
    Stream second = must(old.stream("second"));
    const Lsn last = append_patterns(second, 0, 50, 1000).back();
    EXPECT_EQ(code_of(old.release(its, last)), Errc::already_exists);
    must(old.set_archive(folder_ / "new"));
    must(old.release(its, last));
}

// The archive ends where the other history's retained segments begin, or a little later.
TEST_P(Archived, ReleasedSegmentsOfAnotherHistoryAreNotJoinedToThePool) {
    const fs::path clone = as_killed();
    const Lsn mark = append_patterns(*stream_, 0, 100, 1000)[80];
    must(log_->release(service_, mark));
    Log other = open_at(clone);
    must(other.set_archive({}));
    Stream its = must(other.stream("s"));
    const std::vector<Lsn> lsns = append_patterns(its, 500, 200, 1000);
    for (const Lsn to : {lsns[40], mark}) {
        must(other.release(service_, to));
        fs::remove(folder_ / "backup");
        must(copy_pool(clone, folder_ / "backup"));
        EXPECT_EQ(code_of(restored({.with_released = true})), Errc::invalid_argument);
    }
    EXPECT_EQ(code_of(other.set_archive(archive_)), Errc::already_exists);
}

TEST_P(Archived, RestoreToAnLsnBeforeATruncationHasItsRecords) {
    append(100);
    must(copy_pool(path_, folder_ / "backup"));
    must(stream_->truncate_after(lsns_[29]));
    must(log_->release(service_, append_patterns(*stream_, 0, 50, 1000).back()));
    expect_records(must(restored({.until = lsns_[60]})), 0, 61);
    // Without these files, the first of the discarded records would come back.
    const std::vector<fs::path> files = segment_files();
    for (size_t i = 0; i < 6; ++i) fs::remove(files[i]);
    EXPECT_EQ(code_of(restored({})), Errc::corrupt);
}

TEST_P(Archived, RestoreBringsBackAStreamWhoseNameIsLost) {
    must(copy_pool(path_, folder_ / "backup"));
    Stream later = must(log_->add_stream("later", Writers::one));
    const ServiceId its = must(log_->add_service("later", "its"));
    must(log_->release(its, append_patterns(later, 0, 50, 1000).back()));
    fs::remove(archive_ / "tables");
    EXPECT_GE(must(restored({}, "stream-2")).size(), 30u);
}

TEST_P(Archived, WhatRootCreatesBelongsToTheOwnerOfThePool) {
    if (::chown(path_.c_str(), 4001, 4002) != 0) GTEST_SKIP() << "needs root";
    EXPECT_EQ(code_of(log_->set_archive(archive_)), Errc::permission);
    must(log_->set_archive(archive_ = folder_ / "new"));
    must(copy_pool(path_, folder_ / "backup"));
    append(100);
    must(log_->release(service_, lsns_.back()));
    must(restored({}));
    must(salvage_pool(folder_ / "backup", folder_ / "salvaged"));
    for (const fs::path& made :
         {archive_, archive_ / "pool-id", archive_ / "tables", archive_ / "runs", archive_ / "ends",
          segment_files()[0], folder_ / "backup", folder_ / "restored", folder_ / "salvaged"}) {
        struct stat status = {};
        ::stat(made.c_str(), &status);
        EXPECT_EQ(std::pair(status.st_uid, status.st_gid), std::pair(4001U, 4002U)) << made;
    }
}

}  // namespace
}  // namespace cinnabar::log_test
