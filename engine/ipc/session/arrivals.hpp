// The waits for a node to answer at an address. The caller provides the locking.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "wait/waits.hpp"

namespace cinnabar::ipc {

class Arrivals {
  public:
    // The waits that have ended otherwise are removed before the list grows.
    void add(const std::string& address, const std::shared_ptr<detail::SteppedWait>& wait) {
        auto& waits = by_address_[address];
        if (waits.size() == waits.capacity()) {
            std::erase_if(waits, [](const auto& one) { return one.expired(); });
            waits.reserve(2 * waits.size());
        }
        waits.push_back(wait);
    }

    // Ends the waits at each address that passes the test, with the error if there is one.
    template <class Test>
    void end_if(const Test& test, const Error* error = nullptr) {
        std::erase_if(by_address_, [&](const auto& entry) {
            if (!test(entry.first)) return false;
            for (const auto& weak : entry.second)
                if (const auto wait = weak.lock())
                    wait->end(error == nullptr ? Result<void>() : fail(*error));
            return true;
        });
    }

  private:
    std::map<std::string, std::vector<std::weak_ptr<detail::SteppedWait>>> by_address_;
};

}  // namespace cinnabar::ipc
