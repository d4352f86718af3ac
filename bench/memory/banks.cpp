#include "memory/banks.hpp"

#include <libpmemobj.h>
#if CINNABAR_BENCH_SQLITE
#include <sqlite3.h>
#endif

#include <array>
#include <cstdlib>
#include <filesystem>
#include <random>

#include "harness/clock.hpp"
#include "harness/throughput.hpp"
#include "rivals/object_pool.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint32_t kTellersInBranch = 10, kAuditRecords = 1024;

struct Balance {
    int64_t cents;
    char other_fields[120];
};
struct AuditRecord {
    int64_t account, teller, cents;
    char other_fields[40];
};
// The accounts follow the branches in the region.
struct BranchData {
    Balance total;
    Balance tellers[kTellersInBranch];
    AuditRecord audit[kAuditRecords];
};

uint64_t bank_bytes(uint32_t accounts) {
    return kBranches * sizeof(BranchData) + accounts * sizeof(Balance);
}

}  // namespace

// The state of one thread.
struct alignas(128) Clerk {
    std::minstd_rand random;
    uint64_t transfers = 0;

    // Calls `declare` with each record before it changes it.
    template <class Declare>
    void transfer(void* bank, uint32_t accounts, uint32_t branch, const Declare& declare) {
        auto* const branches = static_cast<BranchData*>(bank);
        BranchData& own = branches[branch];
        const auto account = static_cast<int64_t>(random() % (accounts / kBranches) * kBranches +
                                                  (branch + (is_alone ? random() : 0)) % kBranches);
        const auto teller = static_cast<int64_t>(random() % kTellersInBranch);
        for (Balance* balance : {reinterpret_cast<Balance*>(branches + kBranches) + account,
                                 &own.tellers[teller], &own.total}) {
            declare(balance, sizeof *balance);
            ++balance->cents;
        }
        AuditRecord& record = own.audit[transfers++ % kAuditRecords];
        declare(&record, sizeof record);
        record = {account, teller, 1, {}};
    }

    bool is_alone = true;  // Otherwise it keeps to the accounts of its branch.
};

namespace {

// Answers each length of a slice with a rate.
void serve_pmemobj(const std::string& path, const Channel& parent) {
    ::setenv("PMEM_IS_PMEM_FORCE", "1", 1);
    PMEMobjpool* const pool = create_object_pool(path.c_str(), "bank", 32 << 20);
    if (pool == nullptr) throw_error(Errc::io, pmemobj_errormsg());
    void* const bank = pmemobj_direct(pmemobj_root(pool, bank_bytes(kAccounts)));
    Clerk clerk;
    const auto transfer = [&](unsigned) {
        pmemobj_tx_begin(pool, nullptr, TX_PARAM_NONE);
        clerk.transfer(bank, kAccounts, 0, pmemobj_tx_add_range_direct);
        pmemobj_tx_commit();
        if (pmemobj_tx_end() != 0) throw_error(Errc::io, pmemobj_errormsg());
    };
    for (;;)
        parent.send(measure_throughput(1, parent.receive<uint64_t>(Channel::kForEver), transfer));
}

}  // namespace

MemoryBank::MemoryBank(std::string stem, MemoryOptions options, uint32_t accounts)
    : stem_(std::move(stem)),
      options_(std::move(options)),
      accounts_(accounts),
      clerks_(new Clerk[kBranches + 1]) {
    for (uint32_t branch = 0; branch < kBranches; ++branch) {
        clerks_[branch].random.seed(branch + 1);
        clerks_[branch].is_alone = false;
    }
    options_.regions = {{stem_ + ".region", bank_bytes(accounts)}};
    value_of(Log::create(stem_ + ".pool", {.pool_bytes = 32 << 20}));
    reopen();
}

Result<void> MemoryBank::change(MemoryEdit& edit, std::optional<uint32_t> branch) {
    clerks_[branch.value_or(kBranches)].transfer(
        memory_->region().data(), accounts_, branch.value_or(0),
        [&](const void* record, size_t bytes) { value_of(edit.declare(record, bytes)); });
    return edit.finish();
}

void MemoryBank::transfer(std::optional<uint32_t> branch) {
    value_of(memory_->commit_alone(*node_, [&](MemoryEdit& edit) { return change(edit, branch); }));
}

void MemoryBank::transfer_as_participant() {
    Transaction transaction = node_->begin();
    MemoryEdit edit = value_of(memory_->edit(transaction.tid()));
    value_of(change(edit, {}));
    value_of(transaction.commit());
}

double MemoryBank::reopen() {
    node_.reset();
    memory_.emplace("bank", options_);
    NodeOptions options{.services = {&*memory_}};
    options.log.emulate = options_.emulate;
    return time_us([&] { node_ = value_of(Node::open(stem_ + ".pool", options)); }) / 1e6;
}

bool MemoryBank::is_balanced() const {
    const auto* const branches = reinterpret_cast<const BranchData*>(memory_->region().data());
    int64_t in_accounts = 0, in_branches = 0, transfers = 0;
    for (const Balance& account :
         std::span(reinterpret_cast<const Balance*>(branches + kBranches), accounts_))
        in_accounts += account.cents;
    for (const BranchData& branch : std::span(branches, kBranches))
        in_branches += branch.total.cents;
    for (const Clerk& clerk : std::span(clerks_.get(), kBranches + 1))
        transfers += static_cast<int64_t>(clerk.transfers);
    return in_accounts == transfers && in_branches == transfers;
}

PmemobjBank::PmemobjBank(const std::string& path)
    : child_([&](const Channel& parent) { serve_pmemobj(path, parent); }) {}

double PmemobjBank::rate(uint64_t length_ns) const {
    child_.send(length_ns);
    return child_.receive<double>();
}

#if CINNABAR_BENCH_SQLITE
std::function<void()> sqlite_bank(const std::string& path) {
    sqlite3* opened = nullptr;
    sqlite3_open(path.c_str(), &opened);
    const std::shared_ptr<sqlite3> database(opened, sqlite3_close_v2);
    const auto check = [database](int result) {
        if (result != SQLITE_OK && result != SQLITE_DONE)
            throw_error(Errc::io, std::string("SQLite: ") + sqlite3_errmsg(database.get()));
    };
    std::string setup = "pragma journal_mode=wal; pragma synchronous=full;";
    for (const auto& [table, rows] :
         {std::pair("account", kAccounts), {"teller", kTellersInBranch}, {"branch", 1}})
        setup.append("create table ")
            .append(table)
            .append(
                "(id integer primary key, cents, other); with recursive n(id) as (values(0) "
                "union all select id + 1 from n limit ")
            .append(std::to_string(rows))
            .append(") insert into ")
            .append(table)
            .append(" select id, 0, zeroblob(112) from n;");
    setup += "create table audit(id integer primary key, account, teller, cents, other);";
    check(sqlite3_exec(opened, setup.c_str(), nullptr, nullptr, nullptr));
    std::vector<std::shared_ptr<sqlite3_stmt>> statements;
    for (const char* text : {"begin", "update account set cents = cents + 1 where id = ?1",
                             "update teller set cents = cents + 1 where id = ?2",
                             "update branch set cents = cents + 1",
                             "replace into audit values(?3, ?1, ?2, 1, zeroblob(40))", "commit"}) {
        sqlite3_stmt* statement = nullptr;
        check(sqlite3_prepare_v2(opened, text, -1, &statement, nullptr));
        statements.emplace_back(statement, sqlite3_finalize);
    }
    return [check, statements, clerk = Clerk()]() mutable {
        const std::array<uint64_t, 3> values{clerk.random() % kAccounts,
                                             clerk.random() % kTellersInBranch,
                                             clerk.transfers++ % kAuditRecords};
        for (const auto& statement : statements) {
            for (int number = 1; number <= sqlite3_bind_parameter_count(statement.get()); ++number)
                sqlite3_bind_int64(
                    statement.get(), number,
                    static_cast<int64_t>(values.at(static_cast<size_t>(number - 1))));
            check(sqlite3_step(statement.get()));
            sqlite3_reset(statement.get());
        }
    };
}
#else
std::function<void()> sqlite_bank(const std::string&) {
    return {};
}
#endif

}  // namespace cinnabar::bench
