// LMDB with synced commits. It runs one writing transaction at a time, so none aborts.
#include <lmdb.h>

#include <array>

#include "store/store.hpp"

namespace cinnabar::store_bench {
namespace {

Result<void> lmdb_result(int code) {
    if (code == MDB_SUCCESS) return {};
    return fail(Errc::io, std::string("LMDB: ") + mdb_strerror(code));
}

MDB_val lmdb_value(const std::string& text) {
    return {text.size(), const_cast<char*>(text.data())};
}

std::string_view lmdb_text(const MDB_val& value) {
    return {static_cast<const char*>(value.mv_data), value.mv_size};
}

class LmdbStore final : public Store {
  public:
    LmdbStore() = default;
    LmdbStore(const LmdbStore&) = delete;
    ~LmdbStore() override {
        for (MDB_txn* const reader : readers_)
            if (reader != nullptr) mdb_txn_abort(reader);
        mdb_env_close(environment_);
    }

    Result<void> open(const Site& site) {
        // A writable mapping is faster on tmpfs, where it saves a system call for each page, and
        // no faster on a disk.
        const unsigned flags = MDB_NOSUBDIR | MDB_NOTLS | (site.is_tmpfs ? MDB_WRITEMAP : 0);
        const std::string path = site.directory + "/lmdb";
        // The file is sparse. It grows while a scan keeps LMDB from reusing pages.
        const uint64_t map_bytes = site.pool_bytes + (uint64_t{4} << 30);
        int code = mdb_env_create(&environment_);
        if (code == MDB_SUCCESS) code = mdb_env_set_mapsize(environment_, map_bytes);
        if (code == MDB_SUCCESS) code = mdb_env_open(environment_, path.c_str(), flags, 0600);
        if (code != MDB_SUCCESS) return lmdb_result(code);
        return transact([&](MDB_txn* txn) { return mdb_dbi_open(txn, nullptr, 0, &table_); });
    }

    Result<void> put(unsigned /*thread*/, std::span<const std::string> keys,
                     const std::string& value) override {
        return transact([&](MDB_txn* txn) {
            for (const std::string& key : keys) {
                MDB_val name = lmdb_value(key), data = lmdb_value(value);
                if (const int code = mdb_put(txn, table_, &name, &data, 0)) return code;
            }
            return MDB_SUCCESS;
        });
    }

    Result<void> update(unsigned /*thread*/, const std::string& key,
                        const Change& change) override {
        return transact([&](MDB_txn* txn) {
            std::string value;
            if (const int code = copy_value(txn, key, value)) return code;
            change(value);
            MDB_val name = lmdb_value(key), data = lmdb_value(value);
            return mdb_put(txn, table_, &name, &data, 0);
        });
    }

    Result<void> get(unsigned thread, const std::string& key, std::string& value) override {
        return read(thread, [&](MDB_txn* txn) { return copy_value(txn, key, value); });
    }

    Result<void> scan(unsigned thread, const Visit& visit) override {
        return read(thread, [&](MDB_txn* txn) {
            MDB_cursor* cursor = nullptr;
            int code = mdb_cursor_open(txn, table_, &cursor);
            if (code != MDB_SUCCESS) return code;
            MDB_val key, value;
            while ((code = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == MDB_SUCCESS)
                visit(lmdb_text(key), lmdb_text(value));
            mdb_cursor_close(cursor);
            return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
        });
    }

  private:
    int copy_value(MDB_txn* txn, const std::string& key, std::string& value) const {
        MDB_val name = lmdb_value(key), data;
        const int code = mdb_get(txn, table_, &name, &data);
        if (code == MDB_SUCCESS) value = lmdb_text(data);
        return code;
    }

    // Each thread resets and renews one transaction, which keeps its slot in the table of readers.
    template <class Body>
    Result<void> read(unsigned thread, const Body& body) {
        MDB_txn*& txn = readers_.at(thread);
        int code = txn != nullptr ? mdb_txn_renew(txn)
                                  : mdb_txn_begin(environment_, nullptr, MDB_RDONLY, &txn);
        if (code != MDB_SUCCESS) return lmdb_result(code);
        code = body(txn);
        mdb_txn_reset(txn);
        return lmdb_result(code);
    }

    template <class Body>
    Result<void> transact(const Body& body) {
        MDB_txn* txn = nullptr;
        if (const int code = mdb_txn_begin(environment_, nullptr, 0, &txn))
            return lmdb_result(code);
        if (const int code = body(txn)) {
            mdb_txn_abort(txn);
            return lmdb_result(code);
        }
        return lmdb_result(mdb_txn_commit(txn));
    }

    MDB_env* environment_ = nullptr;
    MDB_dbi table_ = 0;
    std::array<MDB_txn*, kThreadsMax> readers_ = {};
};

}  // namespace

Result<std::unique_ptr<Store>> open_lmdb(const Site& site) {
    auto store = std::make_unique<LmdbStore>();
    if (auto opened = store->open(site); !opened) return fail(opened.error());
    return store;
}

std::string lmdb_version() {
    return mdb_version(nullptr, nullptr, nullptr);
}

}  // namespace cinnabar::store_bench
