// The debit-credit workload of the LRVM paper, on each store. A transfer changes a random account
// of 128 bytes, a teller and a branch, and writes an audit record of 64 bytes. Errors are thrown.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "cinnabar/memory.hpp"
#include "harness/child.hpp"
#include "harness/errors.hpp"

namespace cinnabar::bench {

inline constexpr uint32_t kAccounts = 32'768, kBranches = 32;

struct Clerk;

class MemoryBank {
  public:
    // The files are named after `stem`. `options` has no regions.
    MemoryBank(std::string stem, MemoryOptions options, uint32_t accounts = kAccounts);

    // Threads that name different branches change different ranges. A single one need not name any.
    void transfer(std::optional<uint32_t> branch = {});
    // In a transaction that other participants could join.
    void transfer_as_participant();
    void truncate() { value_of(memory_->truncate()); }
    // Closes and recovers the bank, and returns the seconds that opening took.
    double reopen();
    bool is_balanced() const;

  private:
    Result<void> change(MemoryEdit& edit, std::optional<uint32_t> branch);

    const std::string stem_;
    MemoryOptions options_;
    const uint32_t accounts_;
    std::shared_ptr<Clerk[]> clerks_;
    std::optional<RecoverableMemory> memory_;
    std::unique_ptr<Node> node_;
};

// libpmemobj's transactions, which libpmemobj++ wraps. They run in a child process, because libpmem
// takes the order to emulate persistent memory from the environment, once.
class PmemobjBank {
  public:
    explicit PmemobjBank(const std::string& path);

    double rate(uint64_t length_ns) const;

  private:
    const Child child_;
};

// Returns a transfer on SQLite with WAL and synchronous=FULL. It is empty in a build without it.
std::function<void()> sqlite_bank(const std::string& path);

}  // namespace cinnabar::bench
