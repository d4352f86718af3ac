// Breadcrumbs: what a server holds for a transaction, and gives back when that ends, however it
// ends. The idea is QuickSilver's (IBM, 1988): one path cleans up after a commit, an abort, a
// client that was killed and a node that is lost, so no server has code of its own for failures.
//
//   Breadcrumbs held(node, tid);
//   const auto file = held.temporary_file("/var/spool/uploads");   // file->what is its path
//
// When. They are reclaimed newest first, as the class `delayed` is told: when every handler and
// Work of the transaction has left this node, and all services are through with the outcome. So
// they are safe to use within these, and in Service::end. In doubt, a transaction keeps them.
//
// Durability. What outlives a process is *lasting*: files, shared memory, children, and kinds of
// the program's own. A node with a log forces a record for each, and reclaims them in its next life
// if it did not in this one: when its services have recovered, and the transaction has ended. While
// a service that has records is left out of the node they stay, since it may need them.
//
// Threads: any. Errors of every call: as Service::enter; over_limit (Limits); of lasting kinds as
// Stream::append, and invalid_argument (a name of more than 1024 bytes). After an error nothing was
// taken: what was handed in is still the caller's.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "cinnabar/vote.hpp"

namespace cinnabar {

class Node;
namespace node {
class Trail;
}

enum class BreadcrumbKind : uint8_t {
    memory,
    descriptor,
    socket,
    lock,
    temporary_file,
    shared_memory,
    child_process,
    user,  // the program's own, also by Node::on_end
};
inline constexpr size_t kBreadcrumbKinds = static_cast<size_t>(BreadcrumbKind::user) + 1;
std::string_view name_of(BreadcrumbKind kind);

// Describes one; it owns nothing.
struct Breadcrumb {
    uint64_t number = 0;  // unique in this life of the node
    BreadcrumbKind kind = BreadcrumbKind::user;
    std::string what;
    std::optional<std::chrono::steady_clock::time_point> since = {};  // nothing: an earlier life
};

// Those of one transaction at one node, which outlives this. A handle: its own end does nothing.
class Breadcrumbs {
  public:
    Breadcrumbs(Node& node, const Tid& tid);

    // Keeps a share of the object.
    Result<Breadcrumb> memory(std::shared_ptr<void> object, std::string what);
    // Takes an open descriptor, and closes it. A socket is shut down first, so that the other end
    // notices, whoever else has it. Errors: invalid_argument (it is not open; it is no socket).
    Result<Breadcrumb> descriptor(int descriptor, std::string what);
    Result<Breadcrumb> socket(int descriptor, std::string what);
    // Takes the exclusive flock of a file, which is made if need be, and stays. It does not wait.
    // Errors: locked (anybody has it, this transaction too), io.
    Result<Breadcrumb> lock(const std::filesystem::path& file);
    // Calls `handler` once; what it throws is an alarm.
    Result<Breadcrumb> user(std::string what, std::function<void()> handler);

    // Lasting. Makes an empty file of a new name, mode 0600, and removes it unless it was renamed.
    // `what` is its path. The folder is not synced: a power failure right behind the removal may
    // bring the file back. Errors: io.
    Result<Breadcrumb> temporary_file(const std::filesystem::path& folder);
    // Lasting. The same for POSIX shared memory: `what` is its name for shm_open. Errors: io.
    Result<Breadcrumb> shared_memory(uint64_t bytes);
    // Lasting. Kills the child, and waits for it; never another process that got its number.
    // A child of fork() does not keep the pool locked; a child of a bare clone() does until exec.
    // Errors: invalid_argument (it is no child of this process).
    Result<Breadcrumb> child_process(int pid);
    // Lasting. Calls NodeOptions::reclaimers[kind] with the name: register it first, then make it.
    // Errors: invalid_argument (there is no such reclaimer).
    Result<Breadcrumb> lasting(const std::string& kind, const std::string& name);

    // Gives one back now, in this thread. Errors: not_found (it is gone, or another transaction's),
    // failed (its handler threw), forked.
    Result<void> reclaim(uint64_t number);

  private:
    node::Trail& trail_;
    Tid tid_;
};

}  // namespace cinnabar
