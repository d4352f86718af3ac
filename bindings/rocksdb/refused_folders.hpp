// The databases that RocksDB has locked, but that cannot use the pool. Any thread may call it.
//
// An open, a repair and DestroyDB all begin with the same lock, and DestroyDB needs no pool. So the
// lock is granted, and the refusal comes with the first use of a file other than its deletion.
#pragma once

#include <map>
#include <mutex>

#include "plain_files.hpp"

namespace cinnabar::rocks {

class RefusedFolders {
  public:
    struct Refusal {
        const void* lock;
        Path folder;
        Error error;
        bool is_reported = false;  // The caller is then not DestroyDB, and may delete nothing.
    };

    void add(const Refusal& refusal) {
        std::lock_guard guard(mutex_);
        refusals_.insert_or_assign(refusal.lock, refusal);
    }
    void remove(const void* lock) {
        std::lock_guard guard(mutex_);
        refusals_.erase(lock);
    }
    std::optional<Refusal> find(const std::string& file) const {
        std::lock_guard guard(mutex_);
        for (const auto& [lock, refusal] : refusals_)
            if (is_same(refusal.folder, folder_of(file))) return refusal;
        return {};
    }
    // Throws the error of the file's folder, if it has one.
    void check(const std::string& file) {
        auto refusal = find(file);
        if (!refusal) return;
        refusal->is_reported = true;
        add(*refusal);
        throw Error(refusal->error);
    }

  private:
    mutable std::mutex mutex_;
    std::map<const void*, Refusal> refusals_;
};

}  // namespace cinnabar::rocks
