// The service of a simulated node: it keeps the items of committed transactions, in lists. Where
// there is no log, until the node crashes, or nobody is left who knows whether one has committed.
// Who writes a list or reads it locks it until the end; where others have, it does without.
#pragma once

#include <functional>

#include "cinnabar/node.hpp"
#include "verify/commit/truth.hpp"

namespace cinnabar::cluster {

class Ledger final : public Service {
  public:
    // How it votes, and whom it tells what it hears.
    struct Surroundings {
        std::function<Vote(bool is_early)> vote;  // recoverable: for it
        std::function<void(const Tid&, uint32_t item)> make;
        std::function<void(const Tid&, Ending)> hear;
        std::function<void(const Tid&, const std::string&)> complain;
        // Has something done when the transaction ends.
        std::function<void(const Tid&, std::function<void()>)> at_end;
        std::function<bool()> draws_listener;
        std::function<void(const Tid&)> miss_outcome;  // A reader was notified of `lost`.
        bool declares_locks = false;
        bool unlocks_early = false;
        size_t record_bytes = 4;  // of an item, at least
        bool has_lock_free_readers = false;
    };
    Ledger(Keeps keeps, Surroundings around)
        : Service("ledger", ServiceClass::two_phase, keeps),
          keeps_records_(keeps == Keeps::records),
          around_(std::move(around)) {}

    // Makes an item. False: the transaction takes no more work, the log is full, or the list
    // locked.
    bool add(const Tid& tid, uint32_t item);
    // Nothing: the transaction takes no more work, or the list is locked.
    std::optional<Items> read(const Tid& tid, List list);
    Result<void> write_checkpoint();

    const ItemsByTid& kept() const { return kept_; }
    bool has_open_items(const Tid& tid) const { return open_.contains(tid); }
    bool is_at_rest() const { return open_.empty() && read_.empty(); }

  protected:
    Result<void> recover(Replay& replay) override;
    std::optional<Vote> vote(const Question& question) override;
    void end(const Tid& tid, Ending how) override;
    bool has_lock_free_readers() const noexcept override { return around_.has_lock_free_readers; }

  private:
    bool is_written_by_others(const Tid& tid, List list) const;
    bool is_read_by_others(const Tid& tid, List list) const;
    void begin_reading(const Tid& tid);
    void compare_with_log(const Tid& tid);

    const bool keeps_records_;
    const Surroundings around_;
    ItemsByTid kept_;
    ItemsByTid open_;
    std::map<Tid, std::set<List>> read_;
    std::set<Tid> listened_;  // A one-phase participant expects the outcomes of these.
};

}  // namespace cinnabar::cluster
