// RocksDB's TransactionDB with its default options and synced commits.
#include <rocksdb/utilities/transaction_db.h>
#include <rocksdb/version.h>

#include <array>

#include "store/store.hpp"

namespace cinnabar::store_bench {
namespace {

Result<void> rocksdb_result(const rocksdb::Status& status) {
    if (status.ok()) return {};
    return fail(Errc::io, "RocksDB: " + status.ToString());
}

class RocksDbStore final : public Store {
  public:
    explicit RocksDbStore(rocksdb::TransactionDB* db) : db_(db) { synced_.sync = true; }

    Result<void> put(unsigned thread, std::span<const std::string> keys,
                     const std::string& value) override {
        std::unique_ptr<rocksdb::Transaction>& reused = transactions_.at(thread);
        for (;;) {
            rocksdb::Transaction* const transaction =
                db_->BeginTransaction(synced_, {}, reused.get());
            if (!reused) reused.reset(transaction);
            rocksdb::Status status;
            for (const std::string& key : keys)
                if (status.ok()) status = transaction->Put(key, value);
            if (status.ok()) status = transaction->Commit();
            if (!status.IsBusy() && !status.IsTimedOut()) return rocksdb_result(status);
            if (auto undone = rocksdb_result(transaction->Rollback()); !undone) return undone;
        }
    }

    Result<void> scan(const Visit& visit) override {
        const std::unique_ptr<rocksdb::Iterator> entry(db_->NewIterator({}));
        for (entry->SeekToFirst(); entry->Valid(); entry->Next())
            visit(entry->key().ToStringView(), entry->value().ToStringView());
        return rocksdb_result(entry->status());
    }

  private:
    const std::unique_ptr<rocksdb::TransactionDB> db_;
    rocksdb::WriteOptions synced_;
    // Each thread reuses its object, which saves RocksDB the allocations.
    std::array<std::unique_ptr<rocksdb::Transaction>, kThreadsMax> transactions_;
};

}  // namespace

Result<std::unique_ptr<Store>> open_rocksdb(const Site& site) {
    rocksdb::Options options;
    options.create_if_missing = true;
    rocksdb::TransactionDB* db = nullptr;
    const auto opened =
        rocksdb_result(rocksdb::TransactionDB::Open(options, {}, site.directory + "/rocksdb", &db));
    if (!opened) return fail(opened.error());
    return std::make_unique<RocksDbStore>(db);
}

std::string rocksdb_version() {
    return rocksdb::GetRocksVersionAsString();
}

}  // namespace cinnabar::store_bench
