// A key-value store that goes on committing while it is saved. Its map is frozen meanwhile, and
// changes go into a second one, which later commits merge into the first.
#pragma once

#include <atomic>
#include <cinnabar/logged_state.hpp>
#include <memory>
#include <string>
#include <unordered_map>

class LargeStore : public cinnabar::LoggedState {
  public:
    using LoggedState::LoggedState;

    cinnabar::Result<void> put(const cinnabar::Tid& tid, const std::string& key,
                               const std::string& value) {
        return write(tid, key, {key, value});
    }
    // Returns an empty string for a key that has no value.
    cinnabar::Result<std::string> get(const cinnabar::Tid& tid, const std::string& key) {
        std::string value;
        const auto look = [&](std::span<const cinnabar::Fields* const> own_writes) {
            for (const Map* map : {&data_, &recent_})
                if (const auto found = map->find(key); found != map->end()) value = found->second;
            if (!own_writes.empty()) value = own_writes.back()->at(1);
        };
        return look_up(tid, key, look).map([&] { return value; });
    }

  private:
    using Map = std::unordered_map<std::string, std::string>;

    void apply(const cinnabar::Fields& record) override {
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
        return [this, thaw](const Emit& emit) {
            for (const auto& [key, value] : data_) emit({key, value});
        };
    }
    void save(const Emit& emit) const override {
        for (const Map* map : {&data_, &recent_})
            for (const auto& [key, value] : *map) emit({key, value});
    }
    void merge(size_t entries) {
        for (; entries > 0 && !recent_.empty(); --entries) {
            auto entry = recent_.extract(recent_.begin());
            data_[entry.key()] = std::move(entry.mapped());
        }
    }

    Map data_, recent_;
    std::atomic<bool> is_frozen_ = false;  // The thread that writes the checkpoint clears it.
};
