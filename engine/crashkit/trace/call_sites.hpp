// Finds the source lines from which a traced thread has made its system call. It unwinds the stack
// only if the process has code with debug information.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

struct Dwfl;

namespace cinnabar::crash {

// The addresses at which the signals whose handlers a stopped thread is running have interrupted
// it. It needs no debug information, but finds none without libdw.
std::vector<uint64_t> interrupted_addresses(pid_t thread);

struct CallSite {
    std::string source;  // " in save at store.c:12, called in main at store.c:40", or nothing
    // The innermost lines of CPython. They mean nothing to a user, but tell calls apart.
    std::string in_interpreter;

    bool operator<(const CallSite& other) const {
        return std::tie(source, in_interpreter) < std::tie(other.source, other.in_interpreter);
    }
};

class CallSites {
  public:
    CallSite of(pid_t thread);  // The thread is stopped.
    // A thread has ended, or code may have been loaded.
    void forget() { unwinders_.clear(); }

  private:
    std::map<pid_t, std::shared_ptr<Dwfl>> unwinders_;  // It is null without debug information.
    std::map<std::pair<std::string, uint64_t>, std::string> lines_;  // by object and address
};

}  // namespace cinnabar::crash
