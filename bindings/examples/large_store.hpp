// A key-value store that goes on committing while it is saved. Its keys are spread over many small
// maps. A snapshot shares them, and the first change of a shared map copies that one.
#pragma once

#include <array>
#include <bitset>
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
            const std::shared_ptr<Map>& part = parts_[index_of(key)];
            if (part && part->contains(key)) value = part->at(key);
            if (!own_writes.empty()) value = own_writes.back()->at(1);
        };
        return look_up(tid, key, look).map([&] { return value; });
    }

  private:
    static constexpr size_t kParts = 4096;
    using Map = std::unordered_map<std::string, std::string>;
    using Maps = std::array<std::shared_ptr<Map>, kParts>;

    static size_t index_of(const std::string& key) {
        return std::hash<std::string>()(key) % kParts;
    }
    static void emit_all(const Maps& parts, const Emit& emit) {
        for (const std::shared_ptr<Map>& part : parts)
            if (part)
                for (const auto& [key, value] : *part) emit({key, value});
    }

    void apply(const cinnabar::Fields& record) override {
        const size_t index = index_of(record[0]);
        std::shared_ptr<Map>& part = parts_[index];
        if (!part || is_shared_[index]) part = std::make_shared<Map>(part ? *part : Map());
        is_shared_[index] = false;
        (*part)[record[0]] = record[1];
    }
    CheckpointSnapshot snapshot_for_checkpoint() override {
        is_shared_.set();
        return [parts = parts_](const Emit& emit) { emit_all(parts, emit); };
    }
    void save(const Emit& emit) const override { emit_all(parts_, emit); }

    Maps parts_;
    std::bitset<kParts> is_shared_;
};
