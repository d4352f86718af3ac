// A server in a child process, and the client that commits transfers with it.
#pragma once

#include <filesystem>
#include <memory>
#include <string>

#include "cinnabar/log.hpp"
#include "harness/child.hpp"

namespace cinnabar::transfer_bench {

inline constexpr size_t kValueBytes = 56;
inline constexpr uint32_t kKeysPerClient = 1000;

enum class Link : uint8_t { shared_memory, tcp, grpc };

struct Shape {
    Link link = Link::tcp;
    bool is_on_disk = false;
    uint32_t clients = 1;
    bool has_tls = false;
    bool has_event_loops = false;  // Each end has one, in place of a thread for each client.
    uint64_t pool_bytes = CreateOptions().pool_bytes;
    bool votes_early = false;            // The server names its handler in `early_votes`.
    bool has_lock_free_readers = false;  // The commit waits until the server has applied it.
};

struct Counts {
    uint64_t allocations = 0, mutexes = 0, context_switches = 0;
};
// Returns the counts of this process. Only a program that replaces operator new has one.
using Counter = Counts (*)();

class Contender {
  public:
    virtual ~Contender() = default;
    // The constructor forks, so it starts no thread. This does.
    virtual void connect() = 0;
    // Commits so many transfers for each client.
    virtual void run(uint32_t transfers) = 0;
    // The sum over both ends.
    virtual Counts counts() { return {}; }
};

// Each has a folder of its own.
std::unique_ptr<Contender> make_floor(const Shape& shape, const std::filesystem::path& folder);
std::unique_ptr<Contender> make_nodes(const Shape& shape, const std::filesystem::path& folder,
                                      Counter counter = nullptr);

inline OpenOptions log_options(const Shape& shape) {
    OpenOptions options;
    if (!shape.is_on_disk) options.emulate = Emulate::cache_line;
    return options;
}

}  // namespace cinnabar::transfer_bench
