// The participants of the tests that compare the short path with the state machine.
#pragma once

#include <array>

#include "parts.hpp"

namespace cinnabar::node::parts_test {

inline constexpr std::array kRoles = {ServiceClass::two_phase, ServiceClass::two_phase,
                                      ServiceClass::two_phase, ServiceClass::standard,
                                      ServiceClass::delayed,   ServiceClass::stateless,
                                      ServiceClass::immediate};
inline constexpr size_t kWithRecords = 2;  // The first ones.
inline constexpr milliseconds kDeadline{1000};

enum class Promoted : uint8_t { never, at_begin, in_callbacks };

inline Bytes bytes_of(const std::string& text) {
    return std::as_bytes(std::span(text));
}
inline std::string text_in(Bytes bytes) {
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// Its state is the text of its committed records. The scenario decides what its callbacks do.
class Actor final : public Service {
  public:
    explicit Actor(size_t index)
        : Service("actor" + std::to_string(index), kRoles.at(index),
                  index < kWithRecords ? Keeps::records : Keeps::nothing),
          keeps_records(index < kWithRecords) {}
    using Service::enter;

    void write_checkpoint() {
        std::vector<Tid> open;
        open.reserve(pending.size());
        for (const auto& [tid, text] : pending) open.push_back(tid);
        must(checkpoint(bytes_of(state), open));
    }

    const bool keeps_records;
    std::string state;
    std::map<Tid, std::string> pending;
    std::function<std::optional<Vote>(const Question&)> on_vote;
    std::function<void(Ending)> on_end;

  private:
    std::optional<Vote> vote(const Question& question) override { return on_vote(question); }
    void end(const Tid& tid, Ending how) override {
        on_end(how);
        if (const auto own = pending.extract(tid); own && how == Ending::committed)
            state += own.mapped();
        on_end(how);
    }
    Result<void> recover(Replay& replay) override {
        state = text_in(replay.checkpoint().value_or(std::vector<std::byte>()));
        while (const auto record = must(replay.next()))
            if (record->outcome == Outcome::committed) state += text_in(record->payload);
        return {};
    }
};

}  // namespace cinnabar::node::parts_test
