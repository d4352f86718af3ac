// A pool file as its bytes stand, mapped for reading without libpmemobj: what a salvage reads. No
// byte of libpmemobj's own is looked at, and no log of it applied; the catalogue is found by the
// search of FORMAT.md 3.1.
#pragma once

#include "os/mapping.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/space.hpp"

namespace cinnabar::pool {

class RawPool {
  public:
    // Locks the file as Pool::open does, for as long as this object lives.
    // Errors: not_found, permission, not_a_pool, wrong_layout, unsupported_version, cannot_map,
    // locked, io. Where no superblock verifies: corrupt if the file begins as a pool does, else
    // what the beginning is, not_a_pool as a rule.
    static Result<RawPool> open(const std::filesystem::path& path,
                                std::chrono::milliseconds lock_timeout);

    // For reading alone: a store ends the process. Where the file ends too early there are zeros,
    // and where its pages cannot be read.
    const Space& space() const { return space_; }
    uint64_t file_bytes() const { return file_bytes_; }        // as it should be
    uint64_t bytes_missing() const { return bytes_missing_; }  // of these
    const std::vector<std::string>& notes() const { return notes_; }

  private:
    explicit RawPool(std::unique_ptr<PoolLock> lock) : lock_(std::move(lock)) {}
    Result<uint64_t> map(uint64_t present_bytes, uint64_t wanted_bytes);
    Result<void> lay_out();

    std::unique_ptr<PoolLock> lock_;
    std::unique_ptr<os::Mapping> mapping_;
    Space space_;
    uint64_t file_bytes_ = 0;
    uint64_t bytes_missing_ = 0;
    std::vector<std::string> notes_;
};

}  // namespace cinnabar::pool
