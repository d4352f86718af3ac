// The service behind a Participant and its Database. It maps the node's calls to branches.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>
#include <vector>

#include "cinnabar/locks.hpp"
#include "cinnabar/postgres.hpp"
#include "postgres/branch.hpp"

namespace cinnabar::postgres {

// The public methods are specified in cinnabar/postgres.hpp.
class ResourceManager final : public Service {
  public:
    ResourceManager(std::string name, Options options);

    void add_to(NodeOptions& options);
    Result<void> open(Node& node);
    void close();
    Result<Rows> execute(const Tid& tid, const std::string& sql,
                         const std::vector<Value>& parameters);
    Result<void> wait_until_settled(std::chrono::milliseconds time);

    bool is_forked() const;
    const Reporter& reporter() const { return reporter_; }

  private:
    // The parts that need the identity and the node's incarnation.
    struct Run {
        Run(Node& opened, ResourceManager& manager);

        Node& node;
        const Names names;
        SessionPool pool;
        Resolver resolver;
    };

    Result<void> recover(Replay& replay) override;
    std::optional<Vote> vote(const Question& question) override;
    void end(const Tid& tid, Ending how) override;
    bool has_lock_free_readers() const noexcept override { return true; }

    Result<std::unique_ptr<Session>> connect(const std::string& name);
    Result<std::unique_ptr<Session>> first_session(SessionPool& pool) const;
    std::shared_ptr<Branch> find(const Tid& tid);
    Result<std::shared_ptr<Branch>> find_or_begin(const Tid& tid);
    void finish(const Tid& tid, Branch& branch, Ending how);
    void report(const Result<void>& checkpoint) const;

    const Options options_;
    const pid_t process_;
    Reporter reporter_;
    Ledger ledger_;
    LockTable turns_{[this](const Tid& tid) { return enter(tid); }};
    // The node may report low space while it still recovers.
    std::atomic<bool> may_checkpoint_ = false;

    std::mutex mutex_;
    std::unique_ptr<Run> run_;  // It is set once, before any branch exists.
    std::unordered_map<Tid, std::shared_ptr<Branch>> branches_;
};

}  // namespace cinnabar::postgres
