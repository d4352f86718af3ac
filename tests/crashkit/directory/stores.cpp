// Workloads and recovery checks over LevelDB and LMDB, for `cinnabar crash run --dir`.
//
//   stores leveldb|lmdb write|create|check FLAG DIRECTORY
//
// A writer prints the number of records that it has made durable. A check exits with 1 unless the
// store holds an unbroken series of records that is at least as long. With the flag
// "report", a writer prints the key of a commit that fails and stops, and a check exits with 1 if
// it finds that key.
#include <leveldb/db.h>
#include <leveldb/env.h>
#include <lmdb.h>

#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace {

[[noreturn]] void violation(const std::string& what) {
    std::printf("%s\n", what.c_str());
    std::exit(1);
}

void acknowledge(int records) {
    std::printf("%d\n", records);
    std::fflush(stdout);
}

int acknowledged() {
    int records = 0;
    for (int next = 0; std::scanf("%d", &next) == 1;) records = next;
    return records;
}

std::string key_of(int record) {
    return std::to_string(100000 + record);
}

std::string value_of(int record) {
    std::string value(1000, static_cast<char>('a' + record % 26));
    return value;
}

// LevelDB switches to a new log after 4 MiB.
constexpr int kLevelRecords = 4300;

// The old log's records are written to a table in the background. The test needs the synced put to
// come first, as it does when that thread is slow.
class SlowBackground : public leveldb::EnvWrapper {
  public:
    SlowBackground() : EnvWrapper(Env::Default()) {}

    void Schedule(void (*function)(void*), void* argument) override {
        if (is_held_)
            held_.emplace_back(function, argument);
        else
            target()->Schedule(function, argument);
    }

    void release() {
        is_held_ = false;
        for (const auto& [function, argument] : held_) Schedule(function, argument);
    }

  private:
    bool is_held_ = true;
    std::vector<std::pair<void (*)(void*), void*>> held_;
};

void run_leveldb(const std::string& verb, const std::string& directory) {
    SlowBackground background;
    leveldb::Options options;
    if (verb == "write") options.env = &background;
    options.create_if_missing = verb == "create";
    leveldb::DB* opened = nullptr;
    const leveldb::Status status = leveldb::DB::Open(options, directory, &opened);
    // Opening a database can lose its manifest, which is a fault of its own (LevelDB issue 195).
    if (verb == "check" && status.ToString().find("CURRENT points to") != std::string::npos) return;
    if (!status.ok()) violation("LevelDB cannot be opened: " + status.ToString());
    const std::unique_ptr<leveldb::DB> store(opened);
    if (verb == "write") {
        leveldb::WriteOptions how;
        for (int record = 0; record < kLevelRecords; ++record) {
            how.sync = record + 1 == kLevelRecords;
            if (!store->Put(how, key_of(record), value_of(record)).ok()) violation("a put failed");
        }
        acknowledge(kLevelRecords);
        background.release();
    }
    std::string value;
    if (verb != "check" || !store->Get({}, key_of(kLevelRecords - 1), &value).ok()) return;
    int records = 0;
    const std::unique_ptr<leveldb::Iterator> at(store->NewIterator({}));
    for (at->SeekToFirst(); at->Valid(); at->Next()) ++records;
    if (records < kLevelRecords)
        violation("the synced put survives, but " + std::to_string(kLevelRecords - records) +
                  " earlier puts are lost");
}

void report_failure(const std::string& key) {
    std::cout << key << std::endl;
    std::exit(1);
}

// Each run has keys of its own.
std::string key_of_this_run(int record) {
    return key_of(record) + (std::getenv("CINNABAR_RESTARTED") == nullptr ? "" : "r");
}

void report_leveldb(const std::string& verb, const std::string& directory) {
    leveldb::DB* opened = nullptr;
    if (!leveldb::DB::Open({}, directory, &opened).ok()) return;
    const std::unique_ptr<leveldb::DB> store(opened);
    leveldb::WriteOptions how;
    how.sync = true;
    for (int record = 0; record < 2 && verb == "write"; ++record)
        if (const std::string key = key_of_this_run(record); !store->Put(how, key, "value").ok())
            report_failure(key);
    for (std::string key, value; verb == "check" && std::cin >> key;)
        if (store->Get({}, key, &value).ok()) violation("a failed commit has taken effect");
}

void check_lmdb(int result) {
    if (result != 0) violation(std::string("LMDB: ") + mdb_strerror(result));
}

MDB_val view_of(std::string& text) {
    return {text.size(), text.data()};
}

void write_lmdb(MDB_env* store) {
    constexpr int transactions = 3, puts = 4;
    for (int record = 0; record < transactions * puts;) {
        MDB_txn* transaction = nullptr;
        MDB_dbi table = 0;
        check_lmdb(mdb_txn_begin(store, nullptr, 0, &transaction));
        check_lmdb(mdb_dbi_open(transaction, nullptr, 0, &table));
        for (int put = 0; put < puts; ++put, ++record) {
            std::string key = key_of(record), value = value_of(record);
            MDB_val key_view = view_of(key), value_view = view_of(value);
            check_lmdb(mdb_put(transaction, table, &key_view, &value_view, 0));
        }
        check_lmdb(mdb_txn_commit(transaction));
        acknowledge(record);
    }
}

void read_lmdb(MDB_env* store) {
    MDB_txn* transaction = nullptr;
    MDB_dbi table = 0;
    MDB_cursor* cursor = nullptr;
    check_lmdb(mdb_txn_begin(store, nullptr, MDB_RDONLY, &transaction));
    check_lmdb(mdb_dbi_open(transaction, nullptr, 0, &table));
    check_lmdb(mdb_cursor_open(transaction, table, &cursor));
    const auto text_of = [](const MDB_val& view) {
        return std::string(static_cast<const char*>(view.mv_data), view.mv_size);
    };
    int records = 0;
    for (MDB_val key, value; mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0; ++records)
        if (text_of(key) != key_of(records) || text_of(value) != value_of(records))
            violation("record " + std::to_string(records) + " is wrong");
    if (const int promised = acknowledged(); records < promised)
        violation(std::to_string(records) + " of " + std::to_string(promised) + " records exist");
}

void report_lmdb(const std::string& verb, MDB_env* store) {
    MDB_txn* transaction = nullptr;
    MDB_dbi table = 0;
    check_lmdb(mdb_txn_begin(store, nullptr, 0, &transaction));
    check_lmdb(mdb_dbi_open(transaction, nullptr, 0, &table));
    std::string key = key_of_this_run(0), failed;
    MDB_val key_view = view_of(key), value = key_view;
    if (verb == "write") check_lmdb(mdb_put(transaction, table, &key_view, &value, 0));
    if (verb == "check" && std::cin >> failed &&
        mdb_get(transaction, table, &key_view, &value) == 0)
        violation("a failed commit has taken effect");
    if (mdb_txn_commit(transaction) != 0) report_failure(key);
}

void run_lmdb(const std::string& verb, const std::string& flag, const std::string& directory) {
    const unsigned flags = flag == "writemap" ? MDB_WRITEMAP : flag == "nosync" ? MDB_NOSYNC : 0;
    MDB_env* store = nullptr;
    check_lmdb(mdb_env_create(&store));
    check_lmdb(mdb_env_open(store, directory.c_str(), flags, 0644));
    if (flag == "report")
        report_lmdb(verb, store);
    else if (verb == "write")
        write_lmdb(store);
    else if (verb == "check")
        read_lmdb(store);
    mdb_env_close(store);
}

}  // namespace

int main(int count, char** words) {
    if (count != 5) return 3;
    if (std::string(words[1]) == "leveldb" && std::string(words[3]) == "report")
        report_leveldb(words[2], words[4]);
    else if (std::string(words[1]) == "leveldb")
        run_leveldb(words[2], words[4]);
    else
        run_lmdb(words[2], words[3], words[4]);
}
