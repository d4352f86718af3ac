// Names the calls that a workload makes to libpmem, such as "pmem_persist by queue+0x126c".
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace cinnabar::crash {

// A call of one of libpmem's functions, or of msync or fsync.
struct Call {
    const char* function;
    const void* from;  // Its return address.

    bool is_sync() const { return std::string_view(function).ends_with("sync"); }
};

class CallPlaces {
  public:
    // If `is_packed`, a name is a packed CallPlace, whose text another process looks up. That suits
    // a call in a signal handler.
    explicit CallPlaces(bool is_packed);

    struct Place {
        std::string name;
        // Libpmemobj makes the call for its own ends, and not because the program asks for a flush.
        bool is_of_library = false;
    };

    // The calling thread is in that call.
    const Place& of(const Call& call);

  private:
    const bool is_packed_;
    const bool has_go_runtime_;
    std::map<std::vector<void*>, Place> by_stack_;
};

}  // namespace cinnabar::crash
