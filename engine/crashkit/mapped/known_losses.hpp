// The places whose stores a search has found to be persisted too late. A search that keeps going
// treats those stores as durable at once. Otherwise one missing flush would fail most of the later
// images, and hide every other mistake.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "crashkit/explain/finding.hpp"
#include "crashkit/mapped/model/mapped_model.hpp"

namespace cinnabar::crash {

class KnownLosses {
  public:
    // A finding that blames no lost store adds nothing.
    void add(const explain::Finding& finding);
    size_t size() const { return places_.size(); }

    // The lines with their stores after the last known one. Each of their states is also a state of
    // the original lines. It returns nothing if there is no known store.
    std::optional<sim::PendingLines> rest_of(const sim::PendingLines& lines,
                                             const MappedModel& model) const;

  private:
    std::set<std::string> places_;
};

}  // namespace cinnabar::crash
