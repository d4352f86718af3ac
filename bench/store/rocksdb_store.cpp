// RocksDB's TransactionDB and OptimisticTransactionDB, with synced commits.
#include <rocksdb/filter_policy.h>
#include <rocksdb/table.h>
#include <rocksdb/utilities/optimistic_transaction_db.h>
#include <rocksdb/utilities/transaction_db.h>
#include <rocksdb/version.h>

#include <array>
#include <type_traits>

#include "store/store.hpp"

namespace cinnabar::store_bench {
namespace {

Result<void> rocksdb_result(const rocksdb::Status& status) {
    if (status.ok()) return {};
    return fail(Errc::io, "RocksDB: " + status.ToString());
}

// The cache holds all rows, so compression would only cost time.
rocksdb::Options rocksdb_options(const Site& site) {
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(site.pool_bytes);
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
    rocksdb::Options options;
    options.create_if_missing = true;
    options.compression = rocksdb::kNoCompression;
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    return options;
}

template <class Db>
class RocksDbStore final : public Store {
  public:
    explicit RocksDbStore(Db* db) : db_(db) { synced_.sync = true; }

    Result<void> put(unsigned thread, std::span<const std::string> keys,
                     const std::string& value) override {
        // An optimistic transaction that reads nothing needs no check for conflicts.
        constexpr bool kIsOptimistic = std::is_same_v<Db, rocksdb::OptimisticTransactionDB>;
        return transact(thread, [&](rocksdb::Transaction& transaction) {
            rocksdb::Status status;
            for (const std::string& key : keys) {
                status = kIsOptimistic ? transaction.PutUntracked(key, value)
                                       : transaction.Put(key, value);
                if (!status.ok()) break;
            }
            return status;
        });
    }

    Result<void> update(unsigned thread, const std::string& key, const Change& change) override {
        return transact(thread, [&](rocksdb::Transaction& transaction) {
            std::string value;
            if (auto status = transaction.GetForUpdate({}, key, &value); !status.ok())
                return status;
            change(value);
            return transaction.Put(key, value);
        });
    }

    Result<void> get(unsigned /*thread*/, const std::string& key, std::string& value) override {
        return rocksdb_result(db_->Get(read_options_, key, &value));
    }

    Result<void> scan(unsigned /*thread*/, const Visit& visit) override {
        const std::unique_ptr<rocksdb::Iterator> entry(db_->NewIterator(read_options_));
        for (entry->SeekToFirst(); entry->Valid(); entry->Next())
            visit(entry->key().ToStringView(), entry->value().ToStringView());
        return rocksdb_result(entry->status());
    }

    Result<void> checkpoint() override {
        return rocksdb_result(db_->CompactRange({}, nullptr, nullptr));
    }

  private:
    template <class Body>
    Result<void> transact(unsigned thread, const Body& body) {
        std::unique_ptr<rocksdb::Transaction>& reused = transactions_.at(thread);
        for (;;) {
            rocksdb::Transaction* const transaction =
                db_->BeginTransaction(synced_, {}, reused.get());
            if (!reused) reused.reset(transaction);
            rocksdb::Status status = body(*transaction);
            if (status.ok()) status = transaction->Commit();
            if (!status.IsBusy() && !status.IsTimedOut() && !status.IsTryAgain())
                return rocksdb_result(status);
            if (auto undone = rocksdb_result(transaction->Rollback()); !undone) return undone;
        }
    }

    const std::unique_ptr<Db> db_;
    const rocksdb::ReadOptions read_options_;
    rocksdb::WriteOptions synced_;
    // Each thread reuses its object, which saves RocksDB the allocations.
    std::array<std::unique_ptr<rocksdb::Transaction>, kThreadsMax> transactions_;
};

template <class Db>
Result<std::unique_ptr<Store>> store_of(const rocksdb::Status& opened, Db* db) {
    if (auto result = rocksdb_result(opened); !result) return fail(result.error());
    return std::make_unique<RocksDbStore<Db>>(db);
}

}  // namespace

Result<std::unique_ptr<Store>> open_rocksdb(const Site& site) {
    rocksdb::TransactionDB* db = nullptr;
    const rocksdb::Status opened =
        rocksdb::TransactionDB::Open(rocksdb_options(site), {}, site.directory, &db);
    return store_of(opened, db);
}

Result<std::unique_ptr<Store>> open_optimistic_rocksdb(const Site& site) {
    rocksdb::OptimisticTransactionDB* db = nullptr;
    const rocksdb::Status opened =
        rocksdb::OptimisticTransactionDB::Open(rocksdb_options(site), site.directory, &db);
    return store_of(opened, db);
}

std::string rocksdb_version() {
    return rocksdb::GetRocksVersionAsString();
}

}  // namespace cinnabar::store_bench
