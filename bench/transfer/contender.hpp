// A server in a child process, and the client that commits transfers with it.
#pragma once

#include <sys/types.h>

#include <filesystem>
#include <functional>
#include <memory>
#include <string>

#include "cinnabar/log.hpp"

namespace cinnabar::transfer_bench {

inline constexpr size_t kValueBytes = 56;
inline constexpr uint32_t kKeysPerClient = 1000;

enum class Link : uint8_t { shared_memory, tcp, tls };

struct Shape {
    Link link = Link::tcp;
    bool is_on_disk = false;
    uint32_t clients = 1;
};

struct Counts {
    uint64_t allocations = 0, mutexes = 0, context_switches = 0;
};
// Allocations and mutexes are counted from the first call in a process.
Counts count_so_far();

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
std::unique_ptr<Contender> make_nodes(const Shape& shape, const std::filesystem::path& folder);

// It is killed with this object, or with its parent.
class Child {
  public:
    explicit Child(const std::function<void()>& body);
    Child(const Child&) = delete;
    ~Child();

  private:
    pid_t process_;
};

inline OpenOptions log_options(const Shape& shape) {
    OpenOptions options;
    if (!shape.is_on_disk) options.emulate = Emulate::cache_line;
    return options;
}

}  // namespace cinnabar::transfer_bench
