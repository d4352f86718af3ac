// The participants that the benchmark measures. They keep all their data in memory.
#pragma once

#include <atomic>
#include <string>
#include <unordered_map>

#include "cinnabar/logged_state.hpp"
#include "force/clock.hpp"
#include "store/store.hpp"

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
        if (mode == LockMode::exclusive)
            if (auto locked = lock(tid, key, mode); !locked) return fail(locked.error());
        return read(tid, key, look).map([&] { return value; });
    }
    Result<void> scan(const Tid& tid, const Store::Visit& visit) {
        return read(tid, KeyRange::with_prefix(""), [&](std::span<const Fields>) {
            emit_all([&](const Fields& record) { visit(record[0], record[1]); });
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

}  // namespace cinnabar::store_bench
