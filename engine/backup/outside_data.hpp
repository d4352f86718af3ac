// Finds the participants that keep data outside of the log, by the records that they have written.
// It knows those that come with this library. Errors are thrown.
#pragma once

#include "backup/live_pool.hpp"

namespace cinnabar::backup {

class OutsideData {
  public:
    // Sets ServiceEntry::outside. It reads a service's records only until it has seen one that
    // tells, and never twice.
    void find_in(const LivePool& pool, PoolState& state);

  private:
    struct Known {
        std::optional<Outside> outside;
        uint64_t read_to = 0;
    };
    static void read_on(const LivePool& pool, const StreamEntry& stream, uint16_t service,
                        Known& known);

    std::map<std::pair<uint32_t, std::string>, Known> known_;  // By row and name.
};

// Whether the service has regions, which the point lacks.
bool lacks_regions(const PoolState& state, const ServiceEntry& service);

// A sentence for each service whose data is not in the point.
std::vector<std::string> left_out_of(const PoolState& state);

// Joins sentences for the message of an error.
std::string joined(const std::vector<std::string>& sentences);

}  // namespace cinnabar::backup
