// This program once more, as an actor (actor.cpp). It is killed with this object, and ends by
// itself if this process dies. Throws Error.
#pragma once

#include "os/child_process.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

class ActorProcess {
  public:
    // `crash_at`: a place of base/crash_place.hpp.
    explicit ActorProcess(std::vector<std::string> words, const std::string& crash_at = {});

    std::string line() const;
    void kill(int signal = SIGKILL) const { child_->kill(signal); }
    // Until SIGKILL has ended it.
    void wait_for_death() const;

  private:
    bool read(char& letter) const;

    os::Descriptor socket_{-1};  // its input and output
    std::unique_ptr<os::ChildProcess> child_;
};

}  // namespace cinnabar::bench
