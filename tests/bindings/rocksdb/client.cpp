// A program that knows only RocksDB. It uses FOLDER/db, and FOLDER/pool by the plugin's URI.
//
//   client write COUNT FLUSH_EVERY SYNC_EVERY FOLDER   adds keys, and prints each number
//   client check FOLDER                                finds the numbers of its standard input
//   client check-stock FOLDER                          the same, without the plugin if that opens
//   client destroy FOLDER                              deletes the database
//   client overwrite FOLDER                            copies the pool to FOLDER/old, and goes on
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>

#include <algorithm>
#include <filesystem>
#include <iostream>
#include <thread>

namespace {

void require(bool holds, const std::string& problem) {
    if (holds) return;
    std::cerr << problem << std::endl;
    std::_Exit(1);
}

void require(const rocksdb::Status& status) {
    require(status.ok(), status.ToString());
}

std::string value_of(size_t number) {
    return std::string(1 + number * 37 % 600, static_cast<char>('a' + number % 26));
}

// The keys must be the numbers from 0 on, without a hole.
size_t count_keys(rocksdb::DB& database) {
    size_t count = 0, end = 0;
    const std::unique_ptr<rocksdb::Iterator> keys(database.NewIterator({}));
    for (keys->SeekToFirst(); keys->Valid(); keys->Next(), ++count) {
        const size_t number = std::stoul(keys->key().ToString());
        require(keys->value() == value_of(number), "a value is wrong");
        end = std::max(end, number + 1);
    }
    require(keys->status());
    require(count == end, "the keys have a hole");
    return count;
}

// The copy has a = 0 and a key that is deleted later. The database ends with a = 1. The MANIFEST
// repeats the long key, so its edits span several blocks.
void copy_pool_and_overwrite(rocksdb::DB& database, const std::string& folder) {
    const std::string deleted(40'000, 'd');
    rocksdb::WriteOptions synced;
    synced.sync = true;
    require(database.Put(synced, "a", "0"));
    require(database.Put(synced, deleted, "0"));
    std::filesystem::copy_file(folder + "/pool", folder + "/old");
    require(database.Flush({}));
    require(database.Put(synced, "a", "1"));
    require(database.Delete(synced, deleted));
    require(database.CompactRange({}, nullptr, nullptr));
    // RocksDB deletes the compaction's inputs in the background, and its repair would adopt them.
    const auto is_table = [](const auto& file) { return file.path().extension() == ".sst"; };
    while (std::count_if(std::filesystem::directory_iterator(folder + "/db"), {}, is_table) > 1)
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    std::_Exit(0);
}

}  // namespace

int main(int argc, char** argv) {
    const std::string verb = argv[1], folder = argv[argc - 1];
    rocksdb::Options options;
    options.create_if_missing = true;
    options.max_file_opening_threads = 1;
    options.allow_fallocate = false;
    options.info_log = std::make_shared<rocksdb::Logger>(rocksdb::NUM_INFO_LOG_LEVELS);
    std::shared_ptr<rocksdb::Env> env;
    rocksdb::DB* opened = nullptr;
    if (verb != "check-stock" || !rocksdb::DB::Open(options, folder + "/db", &opened).ok()) {
        require(rocksdb::Env::CreateFromUri({}, "", "cinnabar://" + folder + "/pool?size_mb=16",
                                            &options.env, &env));
        if (verb == "destroy") {
            // If CURRENT goes first, the placeholders cannot release the old writes.
            require(options.env->DeleteFile(folder + "/db/CURRENT"));
            return require(rocksdb::DestroyDB(folder + "/db", options)), 0;
        }
        require(rocksdb::DB::Open(options, folder + "/db", &opened));
    }
    const std::unique_ptr<rocksdb::DB> database(opened);
    if (verb == "overwrite") copy_pool_and_overwrite(*database, folder);
    const size_t present = count_keys(*database);
    if (verb != "write") {
        for (size_t number = 0; std::cin >> number;)
            require(number < present, "an acknowledged key is lost");
        return 0;
    }
    for (size_t number = present; number < present + std::stoul(argv[2]); ++number) {
        rocksdb::WriteOptions write;
        write.sync = number % std::stoul(argv[4]) == 0;
        require(database->Put(write, std::to_string(number), value_of(number)));
        std::cout << number << std::endl;
        if ((number + 1) % std::stoul(argv[3]) == 0) require(database->Flush({}));
    }
}
