// The names by which a participant recognises its own branches and connections at a server.
//
//   connection (application_name)   cinnabar:IDENTITY:INCARNATION:NUMBER
//   branch (gid)                    cinnabar:IDENTITY:INCARNATION:NUMBER:TID
//
// The identity is random and is stored in the participant's checkpoint. It separates participants
// that share a server, whatever their node ids and names. The incarnation is that of the node that
// made the name; the Tid may be another node's.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/tid.hpp"

namespace cinnabar::postgres {

std::string random_identity();

// The two numbers of a name.
struct Serial {
    uint32_t incarnation = 0;
    uint64_t number = 0;

    // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 misreads the generated comparison.
    friend auto operator<=>(const Serial&, const Serial&) = default;
};

class Names {
  public:
    Names(const std::string& identity, uint32_t incarnation)
        : prefix_("cinnabar:" + identity + ":"), incarnation_(incarnation) {}

    uint32_t incarnation() const { return incarnation_; }
    std::string connection(uint64_t number) const;
    std::string branch(uint64_t number, const Tid& tid) const;

    // Returns nothing if the name is not this participant's.
    std::optional<Serial> serial_of(std::string_view name) const;

  private:
    std::string prefix_;
    uint32_t incarnation_;
};

}  // namespace cinnabar::postgres
