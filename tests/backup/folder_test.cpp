// A folder that was copied in part, is corrupt, or is pruned.
#include "backup/folder.hpp"

#include <zstd.h>

#include <set>
#include <thread>

#include "fixture.hpp"

namespace cinnabar::backup_test {
namespace {

using std::chrono::seconds;

class Folders : public BackupTest {
  protected:
    // Most of these points have manifests that list only changes.
    void make_points(int count, bool releases = false) {
        append(600);
        Backup follower = must(Backup::open(pool_, folder_));
        for (int round = 0; round < count; ++round) {
            const std::vector<Lsn> lsns = append(20);
            if (releases) must(log().release({1}, lsns.front()));
            add_point(&follower);
        }
    }
    std::set<fs::path> faulty_files() {
        std::set<fs::path> paths;
        for (const FaultyFile& fault : must(verify_backup(folder_)).faults)
            paths.insert(fault.path);
        return paths;
    }
};

TEST_F(Folders, AnInterruptedCopyRestoresItsLastCompletePoint) {
    std::mt19937_64 random(printed_seed());
    make_points(7);
    std::vector<fs::path> order = files();
    std::ranges::shuffle(order, random);
    folder_ = top_ / "copy";
    fs::create_directories(folder_ / "points");
    std::optional<PointTime> reached;
    for (const fs::path& file : order)
        for (const bool is_whole : {false, true}) {
            const fs::path copy = folder_ / "points" / file.filename();
            overwrite(file, copy);
            if (!is_whole) fs::resize_file(copy, random() % fs::file_size(file));
            const auto restored = restore({.allow_loss = true});
            const auto verified = verify_backup(folder_);
            if (!restored) {
                EXPECT_EQ(code_of(restored), Errc::not_found) << restored.error().message;
                EXPECT_TRUE(!reached && (!verified || verified->ranges.empty()));
                continue;
            }
            EXPECT_TRUE(restored_records() == points_.at(restored->time));
            EXPECT_EQ(restored->time, must(verified).ranges.back().last);
            EXPECT_EQ(restored->points_skipped != 0, mentions(restored->pool.notes, "incomplete"));
            reached = restored->time;
        }
    EXPECT_EQ(reached, points_.rbegin()->first);
}

TEST_F(Folders, VerifyNamesEachMissingOrCorruptFile) {
    std::mt19937_64 random(printed_seed());
    make_points(5);
    const VerifyReport sound = must(verify_backup(folder_));
    ASSERT_TRUE(sound.faults.empty() && sound.ranges.size() == 1 && sound.ranges[0].points == 5);
    for (const fs::path& file : files()) {
        fs::rename(file, top_ / "kept");
        EXPECT_EQ(faulty_files(), std::set{file});
        overwrite(top_ / "kept", file);
        // Some bits of a compressed frame mean nothing, but those of a manifest or a record do.
        log_test::flip_byte(file, file.extension() == ".point" ? random() % fs::file_size(file)
                                                               : fs::file_size(file) / 2);
        if (!faulty_files().empty() || file.extension() == ".point") {
            EXPECT_EQ(faulty_files(), std::set{file});
        }
        if (const auto restored = restore())
            EXPECT_TRUE(restored_records() == points_.rbegin()->second);
        else
            EXPECT_TRUE(code_of(restored) == Errc::corrupt && !fs::exists(restored_) &&
                        contains(restored.error().message, file));
        fs::rename(top_ / "kept", file);
    }
}

TEST_F(Folders, VerifyReadsTheArchivedSegments) {
    must(log().set_archive(folder_));
    make_points(1, true);
    std::vector<fs::path> segments;
    for (const auto& entry : fs::directory_iterator(folder_))
        if (entry.path().extension() == ".segment") segments.push_back(entry.path());
    std::ranges::sort(segments);
    fs::remove(segments.at(0));
    EXPECT_TRUE(faulty_files().empty());
    fs::remove(segments.at(2));
    log_test::flip_byte(segments.at(5), kSegmentBytes / 2);
    EXPECT_EQ(faulty_files(), (std::set{segments[2], segments[5]}));
}

TEST_F(Folders, ACopyThatKeepsPrunedFilesStillUsesAndChecksThem) {
    make_points(2, true);
    make_points(1, true);
    const uint64_t records = must(restore({.with_released = true})).pool.streams.at(0).records;
    fs::copy(folder_ / "points", top_ / "kept");
    ASSERT_FALSE(must(prune_backup(folder_, seconds(0))).deleted.empty());
    fs::copy(top_ / "kept", folder_ / "points",
             fs::copy_options::skip_existing | fs::copy_options::recursive);
    EXPECT_EQ(must(restore({.with_released = true})).pool.streams.at(0).records, records);
    const fs::path oldest = files(".zst").front();
    log_test::flip_byte(oldest, 500);
    EXPECT_EQ(faulty_files(), std::set{oldest});
    fs::remove(oldest);
    EXPECT_EQ(faulty_files(), std::set{oldest});
    EXPECT_EQ(code_of(restore({.with_released = true})), Errc::gap);
    const CopyReport less = must(restore({.with_released = true, .allow_loss = true})).pool;
    EXPECT_TRUE(less.streams.at(0).records < records && mentions(less.notes, "not restored"));
}

TEST_F(Folders, ACopyThatKeepsPrunedFilesNoticesTheLossOfEach) {
    const fs::path copy = top_ / "copy";
    fs::create_directory(copy);
    // The copy misses the third round, whose first point is pruned at once.
    for (int round = 0; round < 4; ++round) {
        for (int point = 0; point < 2; ++point) {
            append(50);
            release_all();
            add_point();
        }
        for (const bool is_pruned : {false, true}) {
            if (is_pruned) must(prune_backup(folder_, seconds(0)));
            if (round != 2)
                fs::copy(folder_ / "points", copy / "points",
                         fs::copy_options::skip_existing | fs::copy_options::recursive);
        }
    }
    folder_ = copy;
    EXPECT_TRUE(faulty_files().empty());
    EXPECT_TRUE(mentions(must(verify_backup(folder_)).notes, "are not here"));
    for (const fs::path& file : files()) {
        if (file.extension() == ".pruned" || file == files(".point").back()) continue;
        fs::rename(file, top_ / "kept");
        EXPECT_EQ(faulty_files().size(), 1U) << file;
        fs::rename(top_ / "kept", file);
    }
}

TEST_F(Folders, APruneOfAllPointsDuringAVerificationIsNoFault) {
    make_points(2, true);
    const auto replace_all = [&] {
        append(100);
        release_all();
        add_point();
        must(prune_backup(folder_, seconds(0)));
    };
    const VerifyReport report = must(verify_backup(folder_, runner_with("verifying", replace_all)));
    EXPECT_TRUE(report.faults.empty());
    EXPECT_EQ(report.ranges.size(), 1U);
}

TEST_F(Folders, AnInterruptedPruneIsNoFault) {
    make_points(2, true);
    make_points(1, true);
    // A directory cannot be unlinked, so the prune fails after it has deleted some files.
    const std::vector<fs::path> doomed =
        must(prune_backup(folder_, seconds(0), {.dry_run = true})).deleted;
    fs::rename(doomed.at(1), top_ / "kept");
    fs::create_directory(doomed.at(1));
    EXPECT_FALSE(prune_backup(folder_, seconds(0)));
    fs::remove(doomed.at(1));
    fs::rename(top_ / "kept", doomed.at(1));
    const VerifyReport report = must(verify_backup(folder_));
    EXPECT_TRUE(report.faults.empty() && mentions(report.notes, "interrupted"));
    must(prune_backup(folder_, seconds(0)));
    EXPECT_TRUE(must(verify_backup(folder_)).notes.empty() && faulty_files().empty());
}

TEST_F(Folders, APieceThatExpandsBeyondItsSizeIsRefused) {
    make_points(2);
    const fs::path file = files(".zst").back();
    const backup::Folder folder(folder_);
    backup::Manifest manifest = folder.read_manifest(folder.list().points.back());
    const std::vector<char> zeros(64 << 20);
    std::vector<std::byte> bomb(1 << 20);
    bomb.resize(ZSTD_compress(bomb.data(), bomb.size(), zeros.data(), zeros.size(), 1));
    const auto piece = std::ranges::max_element(manifest.pieces, {}, &backup::Piece::bytes);
    piece->compressed_bytes = static_cast<uint32_t>(bomb.size());
    std::fstream(file, std::ios::in | std::ios::out)
        .seekp(piece->offset)
        .write(reinterpret_cast<const char*>(bomb.data()), std::ssize(bomb));
    folder.write(folder.manifest_path(manifest.time), backup::encode(manifest));
    const auto refused = restore({.until = points_.rbegin()->first});
    EXPECT_EQ(code_of(refused), Errc::corrupt);
    EXPECT_TRUE(
        mentions({must(verify_backup(folder_)).faults.at(0).error.message, refused.error().message},
                 "expands beyond"));
    points_.erase(points_.rbegin()->first);
    expect_all_points_restore();
}

TEST_F(Folders, ABackupCopiesAgainWhatTheFolderHasLost) {
    make_points(3);
    fs::remove(files(".zst").front());
    EXPECT_EQ(code_of(restore()), Errc::not_found);
    points_.clear();
    EXPECT_TRUE(mentions(add_point().notes, "is missing"));
    expect_all_points_restore();
}

TEST_F(Folders, ACopyThatLacksItsNewestPointSaysSo) {
    make_points(2);
    const fs::path manifest = files(".point").back();
    fs::remove(manifest);
    EXPECT_TRUE(mentions(must(verify_backup(folder_)).notes, "newer than its last point"));
    fs::remove(files(".zst").back());
    EXPECT_EQ(faulty_files(), std::set{manifest});
    EXPECT_EQ(code_of(restore()), Errc::gap);
    EXPECT_FALSE(fs::exists(restored_));
    const RestorePointReport restored = must(restore({.allow_loss = true}));
    EXPECT_TRUE(restored.points_skipped == 1 && mentions(restored.pool.notes, "is missing"));
    EXPECT_EQ(must(restore({.until = restored.time})).points_skipped, 0U);
}

TEST_F(Folders, ADataFileThatCannotBeExaminedIsNotTakenForMissing) {
    make_points(2);
    const Unreadable data(files(".zst").back(), Unreadable::loop);
    EXPECT_TRUE(data.is_named_by(restore()));
}

TEST_F(Folders, AnUnreadableManifestDoesNotHideTheLastCompletePoint) {
    make_points(3);
    fs::remove(files(".zst").back());
    const Unreadable manifest(files(".point").at(1), Unreadable::directory);
    EXPECT_TRUE(manifest.is_named_by(prune_backup(folder_, seconds(0))));
}

TEST_F(Folders, VerifyNamesAnUnreadablePoolIdOrHeartbeat) {
    make_points(1);
    for (const fs::path& file : {folder_ / "pool-id", folder_ / "up-to-date"}) {
        if (const Unreadable loop(file, Unreadable::loop);
            !loop.is_named_by(verify_backup(folder_)))
            ADD_FAILURE() << file;
        const Unreadable directory(file, Unreadable::directory);
        EXPECT_EQ(faulty_files(), std::set{file});
    }
}

TEST_F(Folders, AnUnreadableHeartbeatStopsOnlyARestoreOfTheNewestPoint) {
    make_points(1);
    const Unreadable heartbeat(folder_ / "up-to-date", Unreadable::loop);
    EXPECT_TRUE(heartbeat.is_named_by(restore()));
    append(1);
    add_point();
    expect_all_points_restore();
}

TEST_F(Folders, AnotherPoolDoesNotClaimAFolderWithUnreadableManifests) {
    make_points(1);
    fs::remove(folder_ / "pool-id");
    const Unreadable manifest(files(".point").at(0), Unreadable::directory);
    must(Log::create(top_ / "other", {.pool_bytes = 8 << 20, .segment_bytes = kSegmentBytes}));
    EXPECT_TRUE(manifest.is_named_by(back_up(top_ / "other", folder_)));
    EXPECT_FALSE(fs::exists(folder_ / "pool-id"));
}

TEST_F(Folders, ABackupDoesNotBuildOnACorruptFile) {
    append(100);
    add_point();
    for (const bool follows : {false, true})
        for (const uint64_t new_records : {0, 5}) {
            std::unique_ptr<Backup> follower;
            if (follows) follower = std::make_unique<Backup>(must(Backup::open(pool_, folder_)));
            EXPECT_FALSE(add_point(follower.get()).is_new);
            std::this_thread::sleep_for(std::chrono::milliseconds(20));  // File times are coarse.
            log_test::flip_byte(files(".zst").back(), 0);
            if (new_records != 0) append(new_records);
            points_.clear();
            EXPECT_TRUE(mentions(add_point(follower.get()).notes, "is corrupt"));
            expect_all_points_restore();
        }
}

TEST_F(Folders, OnlyABackupWithNothingToCopyReadsUnchangedFiles) {
    make_points(2);
    for (const uint64_t new_records : {5, 0}) {
        if (new_records != 0) append(new_records);
        bool has_read = false;
        must(back_up(pool_, folder_,
                     {.runner = runner_with("verifying", [&] { has_read = true; })}));
        EXPECT_EQ(has_read, new_records == 0);
    }
}

TEST_F(Folders, ATimeSelectsTheLastPointThatIsNotLater) {
    make_points(3);
    const std::chrono::microseconds tick(1);
    const PointTime first = points_.begin()->first, second = std::next(points_.begin())->first;
    EXPECT_EQ(code_of(restore({.until = first - tick})), Errc::below_low_water);
    EXPECT_EQ(must(restore({.until = second - tick})).time, first);
    EXPECT_EQ(must(restore({.until = second + tick})).time, second);
    EXPECT_EQ(must(restore({.until = PointTime::max()})).time, points_.rbegin()->first);
    fs::remove(files(".point").at(1));
    EXPECT_EQ(code_of(restore({.until = second})), Errc::gap);
    EXPECT_EQ(must(restore({.until = first})).points_skipped, 0U);
    EXPECT_EQ(must(restore({.until = second, .allow_loss = true})).points_skipped, 1U);
    EXPECT_EQ(code_of(restore_point(folder_, restored_, {.until = first})), Errc::already_exists);
    EXPECT_EQ(code_of(restore_point(top_ / "nothing", top_ / "new")), Errc::not_found);
}

TEST_F(Folders, PruningKeepsEveryMomentOfItsTime) {
    must(log().set_archive(folder_));
    make_points(4, true);
    const PointTime state_at_cutoff = points_.rbegin()->first;
    EXPECT_TRUE(must(prune_backup(folder_, seconds(3600))).deleted.empty());
    std::this_thread::sleep_for(std::chrono::milliseconds(1100));
    make_points(2, true);
    const std::vector<fs::path> before = files();
    const PruneReport dry =
        must(prune_backup(folder_, seconds(1), {.dry_run = true, .across_gaps = true}));
    EXPECT_EQ(files(), before);
    const PruneReport done = must(prune_backup(folder_, seconds(1), {.across_gaps = true}));
    EXPECT_EQ(done.deleted, dry.deleted);
    EXPECT_EQ(done.counted_from, points_.rbegin()->first);
    EXPECT_TRUE(done.first_kept >= state_at_cutoff &&
                done.first_kept <= done.counted_from - seconds(1));
    EXPECT_NE(std::ranges::count(done.deleted, ".segment", &fs::path::extension), 0);
    for (const fs::path& file : done.deleted) EXPECT_FALSE(fs::exists(file));
    points_.erase(points_.begin(), points_.find(done.first_kept));
    expect_all_points_restore();
    EXPECT_TRUE(faulty_files().empty());
    EXPECT_FALSE(log_test::read_all(stream(), must(stream().oldest())).empty());
    must(restore({.with_released = true}));
}

TEST_F(Folders, PruningNeverLeavesOnlyBrokenPoints) {
    make_points(3, true);
    append(100);
    release_all();
    append(10);
    add_point();
    const fs::path newest = files(".zst").back();
    log_test::flip_byte(newest, fs::file_size(newest) - 500);
    EXPECT_EQ(code_of(prune_backup(folder_, seconds(0))), Errc::corrupt);
    fs::remove(newest);
    points_.erase(points_.rbegin()->first);
    expect_all_points_restore();
    EXPECT_EQ(must(prune_backup(folder_, seconds(0))).first_kept, points_.rbegin()->first);
    EXPECT_EQ(must(restore({.allow_loss = true})).time, points_.rbegin()->first);
}

// The backup stops after one point, and the writer archives on.
class NewerSegments : public BackupTest {
  protected:
    void SetUp() override {
        BackupTest::SetUp();
        must(log().set_archive(folder_));
        append(20);
    }
    void archive_more() {
        append(50);
        append(1, 3 * kSegmentBytes);
        append(50);
        all_ = records_in(stream());
        release_all();
    }
    std::vector<fs::path> segments() const {
        std::vector<fs::path> found;
        for (const auto& entry : fs::directory_iterator(folder_))
            if (entry.path().extension() == ".segment") found.push_back(entry.path());
        std::ranges::sort(found);
        return found;
    }
    // Returns the number of restored records.
    size_t expect_prefix() {
        const Records found = restored_records();
        EXPECT_TRUE(found.size() <= all_.size() &&
                    std::equal(found.begin(), found.end(), all_.begin()));
        return found.size();
    }
    void expect_point_alone(const std::string& why, const RestorePointOptions& options = {}) {
        const RestorePointReport report = must(restore(options));
        EXPECT_TRUE(report.segments_added == 0 && report.segments_left_out != 0);
        EXPECT_TRUE(mentions(report.pool.notes, why)) << why;
        EXPECT_TRUE(restored_records() == points_.rbegin()->second) << why;
    }

    Records all_;
};

TEST_F(NewerSegments, AreRestoredWithThePoint) {
    const PointTime time = add_point().time;
    archive_more();
    for (const bool with_released : {false, true}) {
        const RestorePointReport report = must(restore({.with_released = with_released}));
        EXPECT_TRUE(report.segments_added > 5 && report.segments_left_out == 0);
        EXPECT_EQ(report.pool.streams.at(0).end.value, stream().low_water().value /
                                                           format::frame_space(kSegmentBytes) *
                                                           format::frame_space(kSegmentBytes));
        EXPECT_GT(expect_prefix(), 100U);
    }
    expect_point_alone("their times are unknown", {.until = time});
    add_point();
    EXPECT_FALSE(mentions(must(restore()).pool.notes, "after the point"));
}

TEST_F(NewerSegments, AreRestoredUpToOneThatIsCorruptOrMissing) {
    add_point();
    archive_more();
    const std::vector<fs::path> all = segments();
    log_test::flip_byte(all.back(), kSegmentBytes / 2);
    EXPECT_EQ(code_of(restore()), Errc::gap);
    RestorePointReport report = must(restore({.allow_loss = true}));
    EXPECT_TRUE(report.segments_left_out == 1 && mentions(report.pool.notes, all.back()));
    EXPECT_GT(expect_prefix(), 80U);
    fs::remove(all.at(3));
    EXPECT_EQ(code_of(restore()), Errc::gap);
    report = must(restore({.allow_loss = true}));
    EXPECT_TRUE(report.segments_added == 2 && mentions(report.pool.notes, all.at(3)));
    EXPECT_GT(expect_prefix(), 20U);
    fs::remove(folder_ / "pool-id");
    EXPECT_EQ(code_of(restore()), Errc::gap);
    expect_point_alone("pool-id", {.allow_loss = true});
}

TEST_F(NewerSegments, OfSeveralStreamsAreOnlyMentioned) {
    add_point();
    must(log().add_stream("later", Writers::one));
    archive_more();
    expect_point_alone("one moment");
    add_point();
    archive_more();
    expect_point_alone("one moment");
    // The note advises this.
    const CopyReport added =
        must(restore_pool(restored_, folder_, top_ / "newer", {.allow_unproved = true}));
    EXPECT_GT(added.streams.at(0).records, 80U);
}

TEST_F(NewerSegments, OfAnAbandonedHistoryAreNotRestored) {
    log_.reset();
    overwrite(pool_, top_ / "snapshot");
    archive_more();
    add_point();
    log_.reset();
    overwrite(top_ / "snapshot", pool_);
    add_point();
    expect_point_alone("rolled back");
    append(3);
    add_point();
    for (const fs::path& file : files(".point"))
        if (file != files(".point").back()) fs::remove(file);
    expect_point_alone("two histories");
}

TEST_F(NewerSegments, StopARestoreThatCannotRuleOutARollback) {
    log_.reset();
    overwrite(pool_, top_ / "snapshot");
    archive_more();
    add_point();
    log_.reset();
    overwrite(top_ / "snapshot", pool_);
    const PointTime time = add_point().time;
    const Unreadable abandoned(files(".point").at(0), Unreadable::loop);
    EXPECT_TRUE(abandoned.is_named_by(restore()));
    expect_point_alone("their times are unknown", {.until = time});
}

TEST_F(NewerSegments, InADirectoryThatCannotBeExaminedStopARestore) {
    add_point();
    must(restore());
    const PointTime time = must(back_up(restored_, folder_)).time;
    fs::path place;
    for (const auto& entry : fs::directory_iterator(folder_))
        if (entry.path().filename().native().starts_with("archive-")) place = entry.path();
    const Unreadable archive(place, Unreadable::loop);
    EXPECT_TRUE(archive.is_named_by(restore()));
    EXPECT_TRUE(mentions(must(restore({.until = time})).pool.notes, place));
}

}  // namespace
}  // namespace cinnabar::backup_test
