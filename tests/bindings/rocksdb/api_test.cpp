// RocksDB's features that use the WAL, with the plugin. A close leaves the writes in the WAL.
#include <gtest/gtest.h>
#include <rocksdb/sst_file_manager.h>
#include <rocksdb/utilities/backup_engine.h>
#include <rocksdb/utilities/checkpoint.h>
#include <rocksdb/utilities/transaction_db.h>
#include <rocksdb/wal_filter.h>

#include <filesystem>
#include <fstream>
#include <future>

#include "cinnabar/log.hpp"
#include "cinnabar/rocksdb.hpp"

namespace {

namespace fs = std::filesystem;
using rocksdb::DB;
using rocksdb::Status;
using Mode = rocksdb::WALRecoveryMode;

void must(const Status& status) {
    if (!status.ok()) throw std::runtime_error(status.ToString());
}

testing::AssertionResult says(const Status& status, const std::string& text) {
    return testing::AssertionResult(status.ToString().find(text) != std::string::npos)
           << status.ToString();
}

size_t count_in(DB& database, rocksdb::ColumnFamilyHandle* family = nullptr) {
    const std::unique_ptr<rocksdb::Iterator> keys(
        database.NewIterator({}, family ? family : database.DefaultColumnFamily()));
    size_t count = 0;
    for (keys->SeekToFirst(); keys->Valid(); keys->Next()) ++count;
    return count;
}

size_t count_without_plugin(const std::string& path) {
    DB* opened = nullptr;
    must(DB::Open({}, path, &opened));
    return count_in(*std::unique_ptr<DB>(opened));
}

class Plugin : public testing::Test {
  protected:
    void SetUp() override {
        ASSERT_NE(::mkdtemp(folder_.data()), nullptr);
        fs::current_path(folder_);
        options_.create_if_missing = options_.create_missing_column_families = true;
        options_.track_and_verify_wals_in_manifest = true;
        use_pool("pool?max_size_mb=16");
    }
    void TearDown() override {
        close();
        options_.sst_file_manager.reset();  // Its thread may still be deleting files.
        fs::remove_all(folder_);
    }

    void use_pool(const std::string& pool) {
        must(cinnabar::new_rocksdb_env("cinnabar://" + pool, &envs_.emplace_back()));
        options_.env = envs_.back().get();
    }
    void close() {
        for (auto* family : std::exchange(families_, {})) delete family;
        db_.reset();
    }
    Status reopen(const std::string& path = "db") {
        close();
        std::vector<rocksdb::ColumnFamilyDescriptor> families{{"default", options_}};
        if (has_second_family_) families.emplace_back("second", options_);
        DB* opened = nullptr;
        Status status = DB::Open(options_, path, families, &families_, &opened);
        db_.reset(opened);
        return status;
    }
    Status put(size_t count, size_t bytes = 100) {
        for (; count > 0; --count, ++written_)
            if (Status done = db_->Put({}, std::to_string(written_), std::string(bytes, 'v'));
                !done.ok())
                return done;
        return {};
    }
    void check_after_reopen(const std::string& path = "db") {
        must(reopen(path));
        EXPECT_EQ(count_in(*db_), written_);
    }

    std::string folder_ = "/dev/shm/cinnabar-test.XXXXXX";
    std::vector<std::unique_ptr<rocksdb::Env>> envs_;
    rocksdb::Options options_;
    bool has_second_family_ = false;
    std::vector<rocksdb::ColumnFamilyHandle*> families_;
    std::unique_ptr<DB> db_;
    size_t written_ = 0;
};

TEST_F(Plugin, EachRecoveryModeReplaysTheWalAndNoneOpensWithoutThePlugin) {
    use_pool("pool?size_mb=32");
    for (const Mode mode : {Mode::kTolerateCorruptedTailRecords, Mode::kAbsoluteConsistency,
                            Mode::kPointInTimeRecovery, Mode::kSkipAnyCorruptedRecords}) {
        options_.wal_recovery_mode = mode;
        must(reopen());
        must(put(500));
        must(put(1, 3 << 20));
        std::unique_ptr<rocksdb::LogFile> wal;
        must(db_->GetCurrentWalFile(&wal));
        EXPECT_GT(wal->SizeFileBytes(), 3U << 20);
        EXPECT_LT(fs::file_size("db" + wal->PathName() + ".in-pool"), 200U);
        const rocksdb::Options ours = options_;
        options_.env = rocksdb::Env::Default();
        options_.paranoid_checks = false;
        EXPECT_TRUE(says(reopen(), "LOCK"));
        DB* reader = nullptr;
        EXPECT_TRUE(says(DB::OpenForReadOnly(options_, "db", &reader), "CURRENT"));
        options_ = ours;
        check_after_reopen();
    }
}

TEST_F(Plugin, AnIdleColumnFamilyKeepsManyWalsAlive) {
    has_second_family_ = options_.avoid_flush_during_recovery = true;
    options_.max_manifest_file_size = 1;  // CURRENT is rewritten at each flush.
    must(reopen());
    for (int wal = 0; wal < 70; ++wal) {
        must(db_->Put({}, families_[1], std::to_string(wal), ""));
        must(put(1));
        must(db_->Flush({}));
    }
    for (int run = 0; run < 2; ++run) {
        check_after_reopen();
        EXPECT_EQ(count_in(*db_, families_[1]), 70U);
    }
}

TEST_F(Plugin, SpaceIsReleasedHoweverAWalEnds) {
    options_.wal_recovery_mode = Mode::kSkipAnyCorruptedRecords;  // The others do not recycle.
    options_.track_and_verify_wals_in_manifest = false;
    for (const std::string_view end : {"deleted", "recycled", "archived", "trashed"}) {
        options_.recycle_log_file_num = end == "recycled" ? 1 : 0;
        options_.WAL_ttl_seconds = end == "archived" ? 1000 : 0;
        if (end == "trashed")
            options_.sst_file_manager.reset(rocksdb::NewSstFileManager(
                options_.env, nullptr, "", 1 << 30, true, nullptr, 1000));
        must(reopen());
        for (int wal = 0; wal < 20; ++wal) {
            must(db_->Flush({}));
            must(db_->PauseBackgroundWork());  // It waits for the deletion.
            must(db_->ContinueBackgroundWork());
            must(put(10, 100'000));
        }
        check_after_reopen();
    }
}

TEST_F(Plugin, AnotherThreadFlushesAndSyncsTheWal) {
    options_.write_buffer_size = 64 << 10;
    options_.track_and_verify_wals_in_manifest = false;
    for (const bool is_manual : {false, true}) {
        options_.manual_wal_flush = is_manual;
        must(reopen());
        auto writer = std::async(std::launch::async, [&] { return put(3000); });
        while (writer.wait_for(std::chrono::microseconds(50)) != std::future_status::ready)
            must(is_manual ? db_->FlushWAL(true) : db_->SyncWAL());
        must(writer.get());
        check_after_reopen();
    }
}

TEST_F(Plugin, GetUpdatesSinceTailsTheWalAndFollowsItIntoTheArchive) {
    options_.WAL_ttl_seconds = 1000;
    must(reopen());
    must(put(1));
    std::unique_ptr<rocksdb::TransactionLogIterator> updates;
    must(db_->GetUpdatesSince(1, &updates));
    updates->Next();
    EXPECT_FALSE(updates->Valid());
    must(put(3000, 1000));
    for (uint64_t sequence = 2; sequence <= written_; ++sequence) {
        updates->Next();
        ASSERT_TRUE(updates->Valid()) << updates->status().ToString();
        ASSERT_EQ(updates->GetBatch().sequence, sequence);
        if (sequence == 100) must(db_->Flush({})), must(db_->PauseBackgroundWork());
    }
    EXPECT_GT(fs::directory_iterator("db/archive")->file_size(), 3'000'000U);
}

TEST_F(Plugin, CheckpointsAndBackupsHoldOrdinaryFiles) {
    options_.avoid_flush_during_recovery = true;
    for (int wal = 0; wal < 2; ++wal) must(reopen()), must(put(10));
    rocksdb::Checkpoint* checkpoint = nullptr;
    must(rocksdb::Checkpoint::Create(db_.get(), &checkpoint));
    must(
        std::unique_ptr<rocksdb::Checkpoint>(checkpoint)->CreateCheckpoint("snapshot", UINT64_MAX));
    EXPECT_EQ(count_without_plugin("snapshot"), 20U);

    rocksdb::BackupEngine* opened = nullptr;
    must(
        rocksdb::BackupEngine::Open(options_.env, rocksdb::BackupEngineOptions("backup"), &opened));
    const std::unique_ptr<rocksdb::BackupEngine> backups(opened);
    must(backups->CreateNewBackup(db_.get(), false));
    must(backups->RestoreDBFromLatestBackup("restored", "restored"));
    EXPECT_EQ(count_without_plugin("restored"), 20U);
    must(db_->Put({}, "after the backup", ""));
    close();
    must(backups->RestoreDBFromLatestBackup("db", "db"));
    check_after_reopen();
}

TEST_F(Plugin, ARestoreCanKeepTheWal) {
    must(reopen());
    must(put(1, 1));
    rocksdb::BackupEngineOptions settings("tables");
    settings.backup_log_files = false;
    rocksdb::BackupEngine* opened = nullptr;
    must(rocksdb::BackupEngine::Open(options_.env, settings, &opened));
    const std::unique_ptr<rocksdb::BackupEngine> backups(opened);
    must(backups->CreateNewBackup(db_.get(), true));
    must(put(1));
    close();
    must(backups->RestoreDBFromLatestBackup("db", "db", rocksdb::RestoreOptions(true)));
    EXPECT_EQ(count_without_plugin("db"), 2U);
}

TEST_F(Plugin, ABackupWithoutThePluginFailsUnlessTheWalIsEmpty) {
    must(reopen());
    must(put(1));
    rocksdb::BackupEngine* opened = nullptr;
    must(rocksdb::BackupEngine::Open(rocksdb::Env::Default(),
                                     rocksdb::BackupEngineOptions("backup"), &opened));
    const std::unique_ptr<rocksdb::BackupEngine> backups(opened);
    EXPECT_TRUE(says(backups->CreateNewBackup(db_.get(), false), ".log: No such file"));
    must(backups->CreateNewBackup(db_.get(), true));
    must(backups->RestoreDBFromLatestBackup("restored", "restored"));
    EXPECT_EQ(count_without_plugin("restored"), 1U);
}

TEST_F(Plugin, NothingRepairsOrDestroysTheDatabaseWithoutThePlugin) {
    must(reopen());
    must(put(3));
    close();
    EXPECT_TRUE(says(rocksdb::RepairDB("db", rocksdb::Options()), "LOCK"));
    EXPECT_TRUE(says(rocksdb::DestroyDB("db", rocksdb::Options()), "LOCK"));
    // A failed open must not remove the guard of a database that needs a repair.
    fs::remove("db/CURRENT");
    use_pool("other?max_size_mb=16");
    options_.create_if_missing = false;
    EXPECT_FALSE(reopen().ok());
    EXPECT_TRUE(says(rocksdb::RepairDB("db", rocksdb::Options()), "LOCK"));
    use_pool("pool");
    must(rocksdb::RepairDB("db", options_));
    check_after_reopen();
}

TEST_F(Plugin, TheLockHoldsWithinTheProcessBeforeAndAfterItHasMoved) {
    for (int run = 0; run < 2; ++run) {
        must(reopen());
        must(put(1));
        use_pool("pool");
        for (const std::string& path : {std::string("db"), folder_ + "/db"})
            EXPECT_TRUE(says(rocksdb::DestroyDB(path, options_), "current process"));
    }
    check_after_reopen();
}

TEST_F(Plugin, AnArchivedWalIsAsPrivateAsThePool) {
    options_.WAL_ttl_seconds = 1000;
    for (const auto mode : {fs::perms(0600), fs::perms(0640)}) {
        must(reopen());
        fs::permissions("pool", mode);
        must(reopen());
        fs::remove_all("db/archive");
        fs::create_directory("db/archive");
        must(put(1));
        must(db_->Flush({}));
        must(db_->PauseBackgroundWork());
        EXPECT_EQ(fs::directory_iterator("db/archive")->status().permissions(), mode);
    }
}

TEST_F(Plugin, APreparedTransactionSurvivesFlushesAndRestarts) {
    for (int run = 0; run < 3; ++run) {
        close();
        rocksdb::TransactionDB* opened = nullptr;
        must(rocksdb::TransactionDB::Open(options_, {}, "db", &opened));
        db_.reset(opened);
        const std::unique_ptr<rocksdb::Transaction> transaction(
            run == 0 ? opened->BeginTransaction({}) : opened->GetTransactionByName("one"));
        ASSERT_TRUE(transaction);
        if (run == 0) {
            must(transaction->SetName("one"));
            must(transaction->Put("key", "value"));
            must(transaction->Prepare());
        }
        must(put(5));
        must(db_->Flush({}));
        if (run == 2) must(transaction->Commit());
        EXPECT_EQ(count_in(*db_), written_ + (run == 2));
    }
}

TEST_F(Plugin, ASecondaryFollowsSyncedWritesOverARestartOfThePrimary) {
    must(reopen());
    close();
    rocksdb::Options follower = options_;
    use_pool("pool");
    DB* opened = nullptr;
    must(DB::OpenAsSecondary(follower, "db", "secondary", &opened));
    const std::unique_ptr<DB> secondary(opened);
    for (int round = 0; round < 8; ++round) {
        if (round % 4 == 0) must(reopen());
        if (round % 4 == 2) must(db_->Flush({})), must(db_->PauseBackgroundWork());
        must(put(100, 10'000));
        must(db_->SyncWAL());
        must(secondary->TryCatchUpWithPrimary());
        EXPECT_EQ(count_in(*secondary), written_);
    }
}

TEST_F(Plugin, AFullPoolRefusesWritesAndLosesNone) {
    for (const size_t bytes : {1, 100'000}) {
        options_.avoid_flush_during_recovery = bytes > 1;
        must(reopen());
        const Status full = put(SIZE_MAX, bytes);
        EXPECT_TRUE(full.IsNoSpace());
        EXPECT_TRUE(says(full, "maximum size"));
        check_after_reopen();
        must(put(10, bytes));
        must(db_->Flush({}));
    }
    check_after_reopen();
}

TEST_F(Plugin, AWrongPoolOrACopyIsRefusedAndNothingIsLost) {
    must(reopen());
    must(put(1));
    DB* none = nullptr;
    EXPECT_TRUE(says(DB::Open(options_, "other", &none), "in use by the database"));
    use_pool("pool");
    EXPECT_TRUE(says(DB::Open(options_, "other", &none), "process"));
    EXPECT_TRUE(says(reopen("other"), "belongs to another database"));
    fs::copy("db", "old", fs::copy_options::recursive);
    EXPECT_TRUE(says(rocksdb::RepairDB("old", options_), "is a copy"));
    fs::copy("db", "spare", fs::copy_options::recursive);
    must(rocksdb::DestroyDB("spare", options_));
    EXPECT_FALSE(fs::exists("spare"));
    must(reopen());
    fs::copy("pool", "old.pool");
    must(put(1));
    EXPECT_TRUE(says(reopen("old"), "older or newer copy"));
    ASSERT_TRUE(cinnabar::Log::create("foreign"));
    ASSERT_TRUE(cinnabar::Log::open("foreign")->add_stream("orders", cinnabar::Writers::one));
    for (const auto& [pool, cause] : {std::pair("old.pool", "older or newer copy"),
                                      {"absent", "does not exist"},
                                      {"foreign", "another program"}}) {
        use_pool(pool);
        EXPECT_TRUE(says(reopen(), cause));
    }
    use_pool("pool");
    fs::rename("db", "moved");
    check_after_reopen("moved");
    close();
    must(rocksdb::DestroyDB("moved", options_));
    must(reopen("other"));
}

TEST_F(Plugin, AForgottenWalDirIsRefused) {
    options_.wal_dir = "wals/";
    must(reopen());
    must(put(3));
    options_.wal_dir = "";
    EXPECT_TRUE(says(reopen(), "wal_dir"));
    fs::rename("wals", "moved");
    EXPECT_TRUE(says(reopen(), "wal_dir"));
    options_.wal_dir = "./moved";
    check_after_reopen();
}

TEST_F(Plugin, TheWalDirOfAnotherDatabaseIsRefusedWhereverThePoolIs) {
    const auto select = [&](const std::string& pool, const std::string& wal_folder) {
        use_pool(pool + "?size_mb=16&emulate=cache_line");
        options_.wal_dir = wal_folder;
    };
    for (const std::string name : {"a", "b"}) {
        select(name + ".pool", name + ".wals");
        must(reopen(name));
        must(put(3));
    }
    close();
    rocksdb::Options stock;
    stock.create_if_missing = true;
    DB* opened = nullptr;
    must(DB::Open(stock, "stock", &opened));
    delete opened;
    fs::rename("a.pool", "moved.pool");
    select("moved.pool", "stock");
    EXPECT_TRUE(says(reopen("a"), "wal_dir"));
    fs::rename("a.wals", "moved.wals");
    select("moved.pool", "b.wals");
    EXPECT_TRUE(says(reopen("a"), "belongs to another pool"));
    written_ = 3;
    select("moved.pool", "moved.wals");
    check_after_reopen("a");
    select("b.pool", "b.wals");
    check_after_reopen("b");
}

TEST_F(Plugin, ARepairReadsThePool) {
    must(reopen());
    for (const bool loses_current : {false, true}) {
        must(put(3));
        close();
        if (loses_current) fs::remove("db/CURRENT");
        must(rocksdb::RepairDB("db", options_));
        check_after_reopen();
    }
}

TEST_F(Plugin, ARepairStopsAtAnUnreadableManifest) {
    must(reopen());
    must(put(3));
    close();
    fs::path manifest;
    for (const fs::path& file : fs::directory_iterator("db"))
        if (file.filename().native().starts_with("MANIFEST-")) manifest = file;
    fs::remove(manifest);
    fs::create_directory(manifest);
    EXPECT_TRUE(says(rocksdb::RepairDB("db", options_), "which WAL files were flushed"));
    fs::remove(manifest);
    fs::create_symlink(manifest.filename(), manifest);
    EXPECT_TRUE(says(rocksdb::RepairDB("db", options_), "which WAL files were flushed"));
    fs::remove(manifest);
    must(rocksdb::RepairDB("db", options_));
    check_after_reopen();
}

TEST_F(Plugin, ACopyDoesNotTakeThePoolOfAnOriginalThatCannotBeExamined) {
    fs::create_directory("disk");
    fs::create_directory_symlink("disk", "link");
    use_pool("link/pool?max_size_mb=16");
    must(reopen());
    must(put(3));
    close();
    fs::copy("db", "copy");
    fs::remove("link");
    fs::create_symlink("link", "link");
    use_pool("disk/pool");
    EXPECT_TRUE(says(reopen("copy"), "cannot tell whether"));
    fs::remove("link");
    fs::create_directory_symlink("disk", "link");
    check_after_reopen();
}

// A database with ordinary files gets the damage of the pool in its WAL files.
void damage(std::string target, const std::string& how) {
    if (target == "pool" && !fs::exists("pool")) target = ".log";
    for (const fs::path& file : std::set<fs::path>(fs::recursive_directory_iterator("."), {})) {
        if (file.filename().native().find(target) == std::string::npos) continue;
        if (how == "delete" || how == "delete one") fs::remove(file);
        if (how == "delete one") return;
        if (how == "cut") fs::resize_file(file, fs::file_size(file) > 1 << 20 ? 12 << 20 : 0);
        if (how == "overwrite") std::fstream(file).seekp(9) << std::string(30, 'x');
    }
}

class Remedies : public Plugin, public testing::WithParamInterface<std::string> {
  protected:
    // Returns the number of keys, or -1 if the remedy has failed.
    long keys_after(const std::string& target, const std::string& how, const std::string& remedy) {
        close();
        for (const fs::path& entry : fs::directory_iterator(".")) fs::remove_all(entry);
        options_.avoid_flush_during_recovery = true;
        options_.max_file_opening_threads = 1;
        options_.allow_fallocate = false;
        for (int run = 0; run < 3; ++run) {
            must(reopen());
            must(put(1));
            if (run == 0) must(db_->Flush({}));
        }
        close();
        damage(target, how);
        status_ = remedy == "repair"    ? rocksdb::RepairDB("db", options_)
                  : remedy == "destroy" ? rocksdb::DestroyDB("db", options_)
                                        : Status();
        if (status_.ok()) status_ = reopen();
        return status_.ok() ? static_cast<long>(count_in(*db_)) : -1;
    }
    Status status_;
};
INSTANTIATE_TEST_SUITE_P(Plugin, Remedies, testing::Values("open", "repair", "destroy"),
                         [](const auto& remedy) { return remedy.param; });

TEST_P(Remedies, WhatWorksWithOrdinaryFilesWorksWithThePlugin) {
    for (const std::string target : {".log", "CURRENT", "MANIFEST", ".sst", "pool"})
        for (const std::string how : {"delete", "delete one", "cut", "overwrite"}) {
            if (how == "delete one" && target != ".log") continue;
            SCOPED_TRACE(testing::Message() << how << " " << target);
            options_.env = rocksdb::Env::Default();
            const long ordinary = keys_after(target, how, GetParam());
            options_.env = envs_[0].get();
            const long keys = keys_after(target, how, GetParam());
            if (GetParam() == "destroy")
                EXPECT_EQ(keys, 0) << status_.ToString();
            else if (target == "pool" && GetParam() == "open")
                EXPECT_TRUE(says(status_, "repair the database"));
            else
                EXPECT_GE(keys, target == ".log" ? 3 : ordinary) << status_.ToString();
        }
}

TEST_F(Plugin, ACheckpointIsDestroyedBesideItsDatabaseAndAMistypedPoolRepairsNothing) {
    must(reopen());
    rocksdb::Checkpoint* checkpoint = nullptr;
    must(rocksdb::Checkpoint::Create(db_.get(), &checkpoint));
    must(std::unique_ptr<rocksdb::Checkpoint>(checkpoint)->CreateCheckpoint("snapshot"));
    must(put(3));
    must(rocksdb::DestroyDB("snapshot", options_));
    EXPECT_FALSE(fs::exists("snapshot"));
    close();
    use_pool("mistyped");
    EXPECT_TRUE(says(rocksdb::RepairDB("db", options_), "does not exist"));
    use_pool("pool");
    check_after_reopen();
}

TEST_F(Plugin, AReadOnlyOpenSurvivesAFlushOfThePrimary) {
    struct FlushOnce : rocksdb::WalFilter {
        const char* Name() const override { return "FlushOnce"; }
        WalProcessingOption LogRecord(const rocksdb::WriteBatch&, rocksdb::WriteBatch*,
                                      bool*) const override {
            if (DB* const once = std::exchange(primary, nullptr))
                must(once->Flush({})), must(once->PauseBackgroundWork());
            return WalProcessingOption::kContinueProcessing;
        }
        mutable DB* primary = nullptr;
    } filter;
    for (const bool shares_env : {true, false}) {
        must(reopen());
        must(put(300, 1000));
        must(db_->SyncWAL());
        if (!shares_env) use_pool("pool");
        rocksdb::Options reading = options_;
        reading.wal_filter = &filter;
        filter.primary = db_.get();
        DB* opened = nullptr;
        must(DB::OpenForReadOnly(reading, "db", &opened));
        EXPECT_EQ(count_in(*std::unique_ptr<DB>(opened)), written_);
    }
}

TEST_F(Plugin, AMalformedUriIsRefused) {
    std::unique_ptr<rocksdb::Env> env;
    EXPECT_TRUE(says(cinnabar::new_rocksdb_env("pool", &env), "cinnabar://POOL"));
    for (const std::string rest : {"", "?emulate=byte", "p?emulate", "p?size_mb=", "p?size_mb=64G",
                                   "p?size_mb=-20", "p?size_mb=32&max_size_mb=16"})
        EXPECT_TRUE(cinnabar::new_rocksdb_env("cinnabar://" + rest, &env).IsInvalidArgument())
            << rest;
}

}  // namespace
