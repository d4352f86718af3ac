// Adding points: what is copied, and when a new history begins.
#include <atomic>
#include <numeric>
#include <thread>

#include "backup/folder.hpp"
#include "base/crc32c.hpp"
#include "fixture.hpp"

namespace cinnabar::backup_test {
namespace {

using Update = BackupTest;

TEST_F(Update, CopiesOnlyWhatIsNewAndChangesNoFile) {
    append(500);
    const BackupReport first = add_point();
    EXPECT_TRUE(first.is_base && first.bytes_copied > 500'000);
    std::map<fs::path, std::vector<std::byte>> before;
    for (const fs::path& file : files()) before[file] = log_test::file_bytes(file);

    const BackupReport idle = add_point();
    EXPECT_TRUE(!idle.is_new && idle.time == first.time && files().size() == before.size());
    log_.reset();
    append(5);
    const BackupReport second = add_point();
    EXPECT_TRUE(second.is_new && !second.is_base);
    EXPECT_LT(second.bytes_copied, 7000U);
    for (const auto& [file, bytes] : before) EXPECT_TRUE(log_test::file_bytes(file) == bytes);
    log_.reset();
    fs::remove(pool_);
    expect_all_points_restore();
}

TEST_F(Update, AnEmptyPoolHasAPointToo) {
    must(back_up(pool_, folder_));
    EXPECT_TRUE(must(restore()).pool.streams.empty());
    add_point();
    expect_all_points_restore();
}

TEST_F(Update, ASlowWritersSegmentIsStoredAgainWhenItIsFull) {
    stream();
    Backup follower = must(Backup::open(pool_, folder_));
    for (int round = 0; round < 100; ++round) {
        append(1, 400);
        add_point(&follower);
    }
    add_point(&follower);
    must(prune_backup(folder_, std::chrono::seconds(0)));
    EXPECT_LT(files(".zst").size(), 45U);
    must(restore());
    EXPECT_TRUE(restored_records() == points_.rbegin()->second);
}

TEST_F(Update, AWriterThatOvertakesCausesANewBase) {
    append(10);
    Backup follower = must(Backup::open(pool_, folder_));
    add_point(&follower);
    for (int lap = 0; lap < 4; ++lap) {
        append(1000);
        release_all();
    }
    append(10);
    const BackupReport report = add_point(&follower);
    EXPECT_TRUE(report.is_base && report.was_overtaken && mentions(report.notes, "overtaken"));
    EXPECT_EQ(must(verify_backup(folder_)).ranges.size(), 2U);
    expect_all_points_restore();
}

TEST_F(Update, WithTheFolderAsArchiveNoRecordIsLost) {
    must(log().set_archive(folder_));
    append(10);
    add_point();
    for (int lap = 0; lap < 4; ++lap) {
        append(1000);
        release_all();
    }
    EXPECT_FALSE(add_point().is_base);
    EXPECT_EQ(must(restore({.with_released = true})).pool.streams.at(0).records, 4010U);
    EXPECT_EQ(restored_records().size(), 4010U);
}

// Such records have one checksum in the pool, whatever they say.
std::vector<std::byte> with_own_crc(uint64_t number) {
    std::vector<std::byte> bytes = pattern(number, 100);
    const uint32_t sum = crc32c(0, bytes.data(), 96);
    std::memcpy(&bytes[96], &sum, sizeof sum);
    return bytes;
}

TEST_F(Update, ARollbackIsNoticedEvenIfThePoolEndsAlike) {
    append(3);
    log_.reset();
    overwrite(pool_, top_ / "snapshot");
    for (const uint64_t different : {1U, 2U}) {
        log_.reset();
        overwrite(top_ / "snapshot", pool_);
        must(stream().append(with_own_crc(different)));
        Stream to = stream();
        log_test::append_patterns(to, 100, 50, 1000);
        const BackupReport report = add_point();
        EXPECT_TRUE(report.is_base);
        EXPECT_EQ(mentions(report.notes, "rolled back"), different == 2);
    }
    expect_all_points_restore();
}

TEST_F(Update, AFollowerNoticesThatItsPoolWasOverwritten) {
    append(3);
    log_.reset();
    overwrite(pool_, top_ / "snapshot");
    append(100);
    Backup follower = must(Backup::open(pool_, folder_));
    add_point(&follower);
    log_.reset();
    overwrite(top_ / "snapshot", pool_);
    append(20);
    EXPECT_TRUE(add_point(&follower).is_base);
    expect_all_points_restore();
    fs::rename(top_ / "snapshot", pool_);
    EXPECT_EQ(code_of(follower.update()), Errc::replaced);
}

TEST_F(Update, ATruncationReplacesWhatItDiscarded) {
    const std::vector<Lsn> lsns = append(200);
    Backup follower = must(Backup::open(pool_, folder_));
    add_point(&follower);
    must(stream().truncate_after(lsns[150]));
    append(3);
    const BackupReport report = add_point(&follower);
    EXPECT_TRUE(!report.is_base && report.bytes_copied < 100'000);
    expect_all_points_restore();
}

TEST_F(Update, ATruncationDuringTheCopyIsNotMixedIn) {
    const std::vector<Lsn> lsns = append(200);
    const auto truncate = [&] { must(stream().truncate_after(lsns[3])); };
    must(back_up(pool_, folder_, {.runner = runner_with("copying", truncate)}));
    must(restore());
    EXPECT_EQ(restored_records().size(), 4U);
}

TEST_F(Update, SegmentsThatAreReusedDuringTheCopyComeFromTheArchive) {
    must(log().set_archive(folder_));
    append(200);
    const auto overtake = [&] {
        for (int lap = 0; lap < 4; ++lap) {
            release_all();
            append(1000);
        }
    };
    const PointTime time =
        must(back_up(pool_, folder_, {.runner = runner_with("copying", overtake)})).time;
    EXPECT_EQ(must(restore({.until = time})).pool.streams.at(0).records, 200U);
}

// The stored end of the stream is the same either way, because it was truncated before.
TEST_F(Update, ATruncationOfSegmentsThatAreGoneCausesANewBase) {
    const std::vector<Lsn> lsns = append(200);
    must(stream().truncate_after(lsns[20]));
    add_point();
    must(stream().truncate_after(lsns[5]));
    release_all();
    log_.reset();
    EXPECT_TRUE(must(back_up(pool_, folder_)).is_base);
    EXPECT_EQ(must(restore({.with_released = true})).pool.streams.at(0).records, 0U);
}

TEST_F(Update, ARestoredPoolGoesOnInTheSameFolderAndArchive) {
    must(log().set_archive(folder_));
    append(20);
    const PointTime first = add_point().time;
    append(20);
    add_point();
    log_.reset();
    fs::remove(pool_);
    must(restore_point(folder_, pool_, {.until = first}));
    must(log().set_archive(folder_));
    EXPECT_EQ(log().archive().parent_path(), folder_);
    append(5);
    EXPECT_TRUE(add_point().is_base);
    append(1000);
    release_all();
    log_.reset();
    EXPECT_FALSE(add_point().is_base);
    EXPECT_EQ(must(examine_archive(pool_)).newest_point, points_.rbegin()->first);
    expect_all_points_restore();
}

TEST_F(Update, APoolThatWasRestoredTwiceGetsItsArchiveInTheFolder) {
    append(20);
    for (int restores = 0; restores < 2; ++restores) {
        add_point();
        log_.reset();
        fs::remove(pool_);
        must(restore_point(folder_, pool_));
    }
    must(log().set_archive(folder_));
    EXPECT_FALSE(must(examine_archive(pool_)).newest_point);
    const PointTime time = must(back_up(pool_, log().archive())).time;
    EXPECT_EQ(must(restore_point(folder_ / "points" / "", restored_)).time, time);
}

TEST_F(Update, APoolThatWasRestoredInSeveralStepsGoesOnInTheFolder) {
    for (int losses = 0; losses < 2; ++losses) {
        must(log().set_archive(folder_));
        append(20);
        EXPECT_TRUE(add_point().is_base);
        log_.reset();
        fs::remove(pool_);
        must(restore());
        must(restore_pool(restored_, folder_, top_ / "newer"));
        must(copy_pool(top_ / "newer", pool_));
        fs::remove(top_ / "newer");
    }
    EXPECT_TRUE(add_point().is_base);
    expect_all_points_restore();
}

TEST_F(Update, ABackupOfACloneDoesNotHideTheLag) {
    append(1);
    log_.reset();
    overwrite(pool_, top_ / "clone");
    Backup follower = must(Backup::open(top_ / "clone", folder_));
    must(follower.update());
    append(1);
    const std::chrono::milliseconds pause(300);
    std::this_thread::sleep_for(pause);
    must(follower.update());
    EXPECT_GE(must(examine_backup(pool_, folder_)).lag, pause);
}

TEST_F(Update, DoesNotCreateAnArchiveThatIsGone) {
    must(log().set_archive(folder_));
    add_point();
    fs::rename(folder_, top_ / "unmounted");
    EXPECT_EQ(code_of(back_up(pool_, folder_ / "")), Errc::not_found);
    EXPECT_FALSE(fs::exists(folder_));
}

TEST_F(Update, RefusesAnotherPoolAndASecondBackup) {
    append(1);
    add_point();
    must(Log::create(top_ / "other", {.pool_bytes = 16 << 20}));
    EXPECT_EQ(code_of(back_up(top_ / "other", folder_)), Errc::invalid_argument);
    EXPECT_EQ(code_of(must(Log::open(top_ / "other")).set_archive(folder_)),
              Errc::invalid_argument);
    fs::remove(folder_ / "pool-id");
    must(must(Log::open(top_ / "other")).set_archive(folder_));
    EXPECT_EQ(code_of(back_up(top_ / "other", folder_)), Errc::invalid_argument);
    const Backup first = must(Backup::open(pool_, folder_));
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::locked);
    expect_all_points_restore();
}

TEST_F(Update, GoesOnAfterAPointOfTheFuture) {
    append(1);
    add_point();
    const backup::Folder folder(folder_);
    backup::Manifest future = folder.read_manifest(folder.list().points.back());
    future.previous = future.time;
    future.time += 3600 * backup::kSecond;
    folder.write(folder.manifest_path(future.time), backup::encode(future));
    // A killed backup has left this file, whose name must not get other content.
    const fs::path left = folder.data_path({future.time + 1, 0});
    std::ofstream(left) << "left";
    Backup follower = must(Backup::open(pool_, folder_));
    for (const bool is_first : {true, false}) {
        append(1);
        const BackupReport report = add_point(&follower);
        EXPECT_TRUE(report.time > backup::point_time(future.time) && !report.is_base);
        EXPECT_EQ(mentions(report.notes, "the clock says"), is_first);
    }
    EXPECT_EQ(fs::file_size(left), 4U);
    expect_all_points_restore();
}

TEST_F(Update, NoticesThatTheFolderIsGoneEvenIfThePoolIsIdle) {
    append(1);
    Backup follower = must(Backup::open(pool_, folder_));
    add_point(&follower);
    fs::rename(folder_, top_ / "away");
    EXPECT_EQ(code_of(follower.update()), Errc::not_found);
    fs::rename(top_ / "away", folder_);
    append(1);
    EXPECT_FALSE(add_point(&follower).is_base);
    expect_all_points_restore();
}

TEST_F(Update, StoresNoCorruptRecord) {
    append(100);
    add_point();
    append(100);
    log_test::flip_byte(pool_, log_test::offset_in_file(pool_, pattern(150, 1000)) + 20);
    const size_t before = files().size();
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::corrupt);
    EXPECT_EQ(files().size(), before);
    expect_all_points_restore();
}

TEST_F(Update, GoesOnIfARecordThatItHasIsCorruptInThePool) {
    append(100);
    add_point();
    for (int piece = 0; piece < 20; ++piece) {
        append(1, 100);
        add_point();
    }
    append(100);
    const Records all = records_in(stream());
    // The second record is in a segment of many pieces, which would be copied again.
    for (const auto& record : {pattern(3, 1000), pattern(119, 100)})
        log_test::flip_byte(pool_, log_test::offset_in_file(pool_, record) + 20);
    const BackupReport report = must(back_up(pool_, folder_));
    EXPECT_TRUE(!report.is_base && mentions(report.notes, "but the backup has that record"));
    must(restore());
    EXPECT_TRUE(restored_records() == all);
}

TEST_F(Update, ARollbackIsNotTakenForCorruption) {
    append(3);
    log_.reset();
    overwrite(pool_, top_ / "snapshot");
    append(50);
    add_point();
    log_.reset();
    overwrite(top_ / "snapshot", pool_);
    append(50);
    log_test::flip_byte(pool_, log_test::offset_in_file(pool_, pattern(1, 1000)) + 20);
    const auto refused = back_up(pool_, folder_);
    ASSERT_EQ(code_of(refused), Errc::corrupt);
    EXPECT_TRUE(contains(refused.error().message, "The backup has that stream"));
    expect_all_points_restore();
}

TEST_F(Update, SingleBackupsOfASlowWriterDoNotGrow) {
    std::vector<uint64_t> written;
    for (int round = 0; round < 200; ++round) {
        append(1, 8);
        written.push_back(add_point().bytes_written);
    }
    EXPECT_LT(std::reduce(written.end() - 50, written.end()),
              2 * std::reduce(written.begin(), written.begin() + 50));
    points_.erase(points_.begin(), std::prev(points_.end(), 20));
    expect_all_points_restore();
}

TEST_F(Update, TheLagIsZeroUntilThePoolChanges) {
    const std::vector<Lsn> lsns = append(50);
    EXPECT_EQ(code_of(examine_backup(pool_, folder_)), Errc::not_found);
    const std::vector<std::function<void()>> changes = {
        [&] { append(1); }, [&] { must(stream().truncate_after(lsns[40])); },
        [&] { must(stream().truncate_after(lsns[5])); }, [&] { release_all(); },
        [&] { must(log().add_stream("other", Writers::one)); }};
    for (const auto& change : changes) {
        const PointTime time = add_point().time;
        const BackupLag idle = must(examine_backup(pool_, folder_));
        EXPECT_TRUE(idle.newest_point == time && !idle.is_behind &&
                    idle.lag == std::chrono::seconds(0));
        change();
        EXPECT_TRUE(must(examine_backup(pool_, folder_)).is_behind);
    }
    append(1);
    add_point();
    fs::remove(files(".zst").back());
    EXPECT_TRUE(must(examine_backup(pool_, folder_)).is_behind);
    must(restore({.allow_loss = true}));
    EXPECT_EQ(code_of(examine_backup(restored_, folder_)), Errc::not_found);
}

// The writer goes round the streams, so at any moment their lengths fall by one at most.
TEST_F(Update, TheStreamsOfAPointAreOfOneMoment) {
    log_ = must(Log::open(pool_, emulating(Emulate::cache_line)));
    std::vector<Stream> streams;
    streams.reserve(40);
    for (int index = 0; index < 40; ++index)
        streams.push_back(must(log().add_stream(std::to_string(index), Writers::one)));
    Backup follower = must(Backup::open(pool_, folder_));
    std::atomic<bool> is_done = false;
    const std::jthread writer([&] {
        for (int round = 0; round < 700; ++round)
            for (Stream& one : streams) {
                must(one.append(pattern(0, 8)));
                const auto until = std::chrono::steady_clock::now() + std::chrono::microseconds(5);
                while (std::chrono::steady_clock::now() < until) continue;
            }
        is_done = true;
    });
    std::vector<PointTime> times;
    while (!is_done && times.size() < 20)
        if (const BackupReport report = must(follower.update()); report.notes.empty())
            times.push_back(report.time);
    for (const PointTime time : times) {
        const std::vector<StreamCopy> found = must(restore({.until = time})).pool.streams;
        EXPECT_TRUE(std::ranges::is_sorted(found, std::greater<>(), &StreamCopy::records));
        EXPECT_LE(found.front().records - found.back().records, 1U);
    }
}

}  // namespace
}  // namespace cinnabar::backup_test
