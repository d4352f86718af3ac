// The participants that the benchmark measures. They keep all their data in memory.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <unordered_map>

#include "cinnabar/logged_state.hpp"
#include "harness/clock.hpp"
#include "store/store.hpp"
#include "store/workload.hpp"

namespace cinnabar::store_bench {

// A record is a key and its value. The subclass chooses the container.
class KeyValueState : public LoggedState {
  public:
    KeyValueState() : LoggedState("store") {}

    Result<void> put(const Tid& tid, const std::string& key, const std::string& value) {
        return write(tid, key, {key, value});
    }
    // Returns the committed value, or an empty one. No workload reads its own writes.
    Result<std::string> get(const Tid& tid, const std::string& key, LockMode mode) {
        std::string value;
        const auto look = [&](std::span<const Fields>) {
            const Map& map = map_of(key);
            if (const auto found = map.find(key); found != map.end()) value = found->second;
        };
        return read(tid, key, look, mode).map([&] { return value; });
    }
    Result<void> scan(const Tid& tid, const Store::Visit& visit) {
        return read(tid, KeyRange::with_prefix(""), [&](std::span<const Fields>) {
            emit_all([&](const Fields& record) { visit(record[0], record[1]); });
        });
    }
    // Does what Workload::load() does, in a fraction of the time: it changes the state without the
    // log, and then saves it. No other transaction may run, and `tid` holds all keys afterwards.
    Result<void> fill(const Tid& tid, uint32_t keys) {
        const auto set_all = [&](std::span<const Fields>) {
            Fields record = {"", first_value()};
            for (uint32_t number = 0; number < keys; ++number) {
                record[0] = key_of(number);
                apply(record);
            }
        };
        return read(tid, KeyRange::with_prefix(""), set_all, LockMode::exclusive).and_then([this] {
            return write_checkpoint();
        });
    }

    // Returns how many checkpoints have received the whole state, and how long the last one took.
    uint64_t saves() const { return saves_; }
    uint64_t last_save_ns() const { return last_save_ns_; }

  protected:
    using Map = std::unordered_map<std::string, std::string>;

    virtual const Map& map_of(const std::string& key) const = 0;
    virtual void emit_all(const Emit& emit) const = 0;

    void count_save(uint64_t start_ns) const {
        last_save_ns_ = bench::Clock::monotonic_ns() - start_ns;
        ++saves_;
    }

  private:
    void save(const Emit& emit) const final {
        const uint64_t start_ns = bench::Clock::monotonic_ns();
        emit_all(emit);
        count_save(start_ns);
    }

    mutable std::atomic<uint64_t> saves_ = 0;
    mutable std::atomic<uint64_t> last_save_ns_ = 0;
};

// One hash map, which has only save(). Transactions wait while a checkpoint is written.
class MapState final : public KeyValueState {
    void apply(const Fields& record) override { map_[record[0]] = record[1]; }
    const Map& map_of(const std::string& /*key*/) const override { return map_; }
    void emit_all(const Emit& emit) const override {
        for (const auto& [key, value] : map_) emit({key, value});
    }

    Map map_;
};

// The design of bindings/examples/large_store.hpp: the map is frozen while it is saved, and changes
// go into a second one.
class SnapshotState final : public KeyValueState {
    void apply(const Fields& record) override {
        if (is_frozen_) {
            recent_[record[0]] = record[1];
            return;
        }
        merge(2);  // A little at a time, so that no commit waits for long.
        if (!recent_.empty()) recent_.erase(record[0]);
        data_[record[0]] = record[1];
    }
    CheckpointSnapshot snapshot_for_checkpoint() override {
        merge(recent_.size());
        is_frozen_ = true;
        const std::shared_ptr<void> thaw(nullptr, [this](void*) { is_frozen_ = false; });
        return [this, thaw, start_ns = bench::Clock::monotonic_ns()](const Emit& emit) {
            for (const auto& [key, value] : data_) emit({key, value});
            count_save(start_ns);
        };
    }
    void merge(size_t entries) {
        for (; entries > 0 && !recent_.empty(); --entries) {
            auto entry = recent_.extract(recent_.begin());
            data_[entry.key()] = std::move(entry.mapped());
        }
    }
    const Map& map_of(const std::string& key) const override {
        return recent_.contains(key) ? recent_ : data_;
    }
    void emit_all(const Emit& emit) const override {
        for (const auto& [key, value] : data_)
            if (!recent_.contains(key)) emit({key, value});
        for (const auto& [key, value] : recent_) emit({key, value});
    }

    Map data_, recent_;
    std::atomic<bool> is_frozen_ = false;
};

}  // namespace cinnabar::store_bench
