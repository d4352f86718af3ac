// Connects a node's transaction manager to its decision register in etcd.
//
// One thread takes all requests that have queued up, sends them in as few etcd transactions as
// possible, and repeats them until they are answered. Deletions do not wake it: they wait for the
// next decision. Once a second it also verifies the register, deletes abort keys that are no longer
// needed, updates the pool's record of the register, and asks for etcd's members and free space.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "ipc/etcd/etcd_register.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

class RegisterDriver {
  public:
    // Sends a message to another node.
    using Forward = std::function<void(NodeId to, const commit::Message& message)>;

    // Errors: as EtcdClient::make.
    static Result<std::unique_ptr<RegisterDriver>> make(const EtcdOptions& options);
    RegisterDriver(const EtcdOptions& options, std::unique_ptr<EtcdClient> client);
    ~RegisterDriver() { close(); }

    // Registers the node and starts the thread. A pool that has used this register before also
    // opens while etcd is unavailable or over its quota. Errors: as EtcdRegister::meet; as
    // Stream::force.
    Result<void> open(node::Manager& manager, bool is_restored, Forward forward);
    // Sends what is queued, for a second at most. The manager is not called afterwards.
    void close();
    // It does not change after open().
    uint64_t register_id() const { return register_id_; }

    // Queues a `decide`, `inquiry` or `acknowledged` message. Any thread, also before open().
    void send(const commit::Message& message);
    // Asks on behalf of a prepared node that has no access to etcd, and forwards the answer.
    void inquire_for(NodeId asker, const commit::Inquiry& inquiry);

  private:
    using Clock = std::chrono::steady_clock;
    // The protocol repeats its requests, so each is kept once.
    struct Requests {
        std::map<Tid, commit::Decide> decisions;
        std::map<std::pair<Tid, NodeId>, commit::Inquiry> inquiries;  // Node 0 is this node.
        std::set<Tid> acknowledged;
    };

    Result<void> register_at_open();
    void run();
    Result<void> serve(Requests& requests, bool is_due);
    Result<void> ensure_met(const std::set<Tid>& acknowledged);
    Result<void> serve_inquiries(Requests& requests);
    Result<void> serve_decisions(Requests& requests);
    void deliver(NodeId asker, const commit::Message& message);
    void watch_cluster();
    void watch_space();
    void on_success();
    void on_failure(const Error& error, bool is_certain);
    Result<void> save(const node::Registration& registration);
    void save_progress();
    node::Registration current_registration() const;

    const std::string prefix_;
    const std::chrono::milliseconds timeout_;
    const std::unique_ptr<EtcdClient> client_;
    uint64_t register_id_ = 0;

    // After open(), only the thread uses these.
    node::Manager* manager_ = nullptr;
    Forward forward_;
    std::optional<EtcdRegister> register_;
    node::Registration registration_;
    Lsn log_end_at_save_;
    bool has_decided_since_save_ = false;
    bool replaces_pool_ = false;
    bool is_met_ = false;
    bool is_reachable_ = false;
    bool is_use_high_ = false;
    bool is_file_large_ = false;
    std::string last_endpoint_;
    uint32_t failures_ = 0;  // Since the last success.
    Clock::time_point failing_since_;
    std::set<Errc> reported_;  // The kinds of failure that have raised an alarm in this outage.

    std::mutex mutex_;  // It protects the next three.
    Requests queued_;
    bool is_closing_ = false;
    bool has_stopped_ = false;
    std::condition_variable changed_;
    std::thread thread_;
};

}  // namespace cinnabar::ipc
