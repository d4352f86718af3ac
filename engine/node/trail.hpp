// What somebody holds for a transaction and gives back at its end, without a service of its own: a
// service of each one-phase class keeps the handlers that do it.
#pragma once

#include <functional>
#include <mutex>
#include <string>
#include <unordered_map>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar::node {

class Breadcrumbs final : public Service {
  public:
    explicit Breadcrumbs(ServiceClass when)
        : Service("on_end " + std::string(name_of(when)), when), when_(when) {}

    ServiceClass when() const { return when_; }
    Result<void> leave(const Tid& tid, std::string what, std::function<void(Ending)> handler);

  protected:
    // The newest first, as destructors do. Throws what the handlers threw, when all have run.
    void end(const Tid& tid, Ending how) override;

  private:
    struct Breadcrumb {
        std::string what;
        std::function<void(Ending)> handler;
    };

    const ServiceClass when_;
    std::mutex mutex_;
    std::unordered_map<Tid, std::vector<Breadcrumb>> left_;
};

}  // namespace cinnabar::node
