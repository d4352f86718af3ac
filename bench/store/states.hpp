// The participants that the benchmark measures. They keep all their data in memory.
#pragma once

#include <atomic>
#include <bitset>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "cinnabar/logged_state.hpp"
#include "force/clock.hpp"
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

// The design of bindings/examples/large_store.hpp: many small hash maps, which a snapshot shares.
// The first change of a shared map copies it.
class SnapshotState final : public KeyValueState {
  public:
    SnapshotState() {
        for (std::shared_ptr<Map>& map : maps_) map = std::make_shared<Map>();
    }

  private:
    static constexpr size_t kMaps = 4096;
    using Maps = std::vector<std::shared_ptr<Map>>;

    static size_t index_of(const std::string& key) { return std::hash<std::string>()(key) % kMaps; }
    static void emit_maps(const Maps& maps, const Emit& emit) {
        for (const std::shared_ptr<Map>& map : maps)
            for (const auto& [key, value] : *map) emit({key, value});
    }

    void apply(const Fields& record) override {
        const size_t index = index_of(record[0]);
        if (is_shared_[index]) maps_[index] = std::make_shared<Map>(*maps_[index]);
        is_shared_[index] = false;
        (*maps_[index])[record[0]] = record[1];
    }
    CheckpointSnapshot snapshot_for_checkpoint() override {
        is_shared_.set();
        return [this, maps = maps_, start_ns = bench::Clock::monotonic_ns()](const Emit& emit) {
            emit_maps(maps, emit);
            count_save(start_ns);
        };
    }
    const Map& map_of(const std::string& key) const override { return *maps_[index_of(key)]; }
    void emit_all(const Emit& emit) const override { emit_maps(maps_, emit); }

    Maps maps_{kMaps};
    std::bitset<kMaps> is_shared_;
};

}  // namespace cinnabar::store_bench
