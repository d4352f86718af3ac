// This program once more, as an actor (actor.cpp). It is killed with this object, and ends by
// itself if this process dies. Throws Error.
#pragma once

#include <csignal>
#include <string>
#include <vector>

namespace cinnabar::bench {

class ActorProcess {
  public:
    // `crash_at`: a place of base/crash_place.hpp.
    explicit ActorProcess(std::vector<std::string> words, const std::string& crash_at = {});
    ActorProcess(const ActorProcess&) = delete;
    ActorProcess& operator=(const ActorProcess&) = delete;
    ~ActorProcess();

    std::string line() const;
    void kill(int signal = SIGKILL) const;
    // Until SIGKILL has ended it.
    void wait_for_death() const;

  private:
    bool read(char& letter) const;

    int pid_ = 0;
    int socket_ = -1;  // its input and output
};

}  // namespace cinnabar::bench
