// The log space that the prepared transactions of one shard have reserved for their outcomes.
//
// A reservation takes the stream's lock, and is usually not used. So a transaction leaves it to the
// next one, but only while others have space too: an idle node reserves nothing.
// The shard's mutex protects it.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/tid_map.hpp"
#include "cinnabar/log.hpp"

namespace cinnabar::node {

class OutcomeSpace {
  public:
    // A prepared participant reserves space for an operator's decision and for the real outcome.
    static constexpr uint32_t kRecordsMax = 2;
    enum class From : uint8_t { free_space, restart_reserve };

    // Afterwards the transaction has space for at least so many records of kOutcomeBytes. After an
    // error it has what it had. Errors: as Stream::reserve.
    Result<void> reserve(Stream& stream, const Tid& tid, uint32_t records, From from);
    // Returns null if the transaction has no space.
    Reservation* find(const Tid& tid);
    // One record has been appended with the transaction's reservation.
    void note_use(const Tid& tid);
    void release(const Tid& tid);

  private:
    struct Held {
        std::optional<Reservation> space;
        uint32_t records = 0;

        void clear() { *this = {}; }
    };

    TidMap<Held> held_;
    std::vector<Reservation> spare_;  // Each is for kRecordsMax records.
};

}  // namespace cinnabar::node
