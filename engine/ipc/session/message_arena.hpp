// Memory for protobuf messages that live for one step. A message has a dozen small parts, and here
// they need no allocation. It is for one thread at a time.
#pragma once

#include <google/protobuf/arena.h>

#include <array>

namespace cinnabar::ipc {

// NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): the arena initialises what it uses.
class MessageArena {
  public:
    // The message lives until reset(), or as long as this object.
    template <class Message>
    Message& make() {
        return *google::protobuf::Arena::CreateMessage<Message>(&arena_);
    }
    void reset() { arena_.Reset(); }

  private:
    alignas(8) std::array<char, 2048> first_block_;
    google::protobuf::Arena arena_{first_block_.data(), first_block_.size()};
};

}  // namespace cinnabar::ipc
