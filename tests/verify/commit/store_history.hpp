// What the transactions have written to one node's KeyValueStore, and what the store has shown,
// over all incarnations. It is judged when every outcome is known.
//
// A transaction holds its locks at least until its commit record is appended. So the writes of the
// committed transactions, in the order in which they were made, are the serial history. A writer
// also puts a receipt, a row that is never erased, which tells whether a state includes it.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "cinnabar/key_value_store.hpp"
#include "verify/commit/truth.hpp"

namespace cinnabar::cluster {

class StoreHistory {
  public:
    using Rows = KeyValueStore::Rows;
    struct Write {
        Tid tid;
        uint32_t incarnation = 0;
        std::string key;
        KeyValueStore::Value value;
    };
    struct Read {
        Tid tid;
        uint32_t incarnation = 0;
        KeyRange keys;
        ScanOptions options;
        Rows rows = {};
        size_t begun = 0, ended = 0;  // So many writes had been made then.
    };

    static std::string receipt_of(const Tid& tid) { return kReceiptPrefix + text_of(tid); }

    size_t writes() const { return writes_.size(); }
    void add_receipt(const Tid& tid) { receipts_.emplace(receipt_of(tid), tid); }
    void add(Write write) { writes_.push_back(std::move(write)); }
    void add(Read read) { reads_.push_back(std::move(read)); }
    // Returns the transactions that the snapshot includes.
    const std::set<Tid>& add_snapshot(const Rows& rows);

    // The transactions that have put a receipt.
    std::set<Tid> writers() const;
    // Returns the first read or snapshot that the serial history does not explain.
    Truth::Wrong judge(const Truth& truth) const;

  private:
    static constexpr const char* kReceiptPrefix = "receipt/";
    using State = std::map<std::string, std::string>;
    struct Snapshot {
        std::set<Tid> included;
        State state;
    };

    Truth::Wrong judge(const Snapshot& snapshot, const Truth& truth) const;
    bool explains(State state, const Read& read) const;

    std::map<std::string, Tid> receipts_;
    std::vector<Write> writes_;
    std::vector<Read> reads_;
    std::vector<Snapshot> snapshots_;
};

}  // namespace cinnabar::cluster
