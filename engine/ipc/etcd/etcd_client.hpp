// A connection to one member of an etcd cluster at a time. It runs etcd transactions, and moves to
// the next endpoint after any failure. The endpoints are the configured ones, and then those that
// the cluster's members advertise.
//
// One thread at a time uses it, except for cancel().
#pragma once

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ipc/etcd.pb.h"
#include "ipc/grpc_module.hpp"

namespace cinnabar::ipc {

class EtcdClient {
  public:
    // Validates the options and reads the certificates, but does not connect yet.
    // Errors: invalid_argument; as read_pem_files, load_grpc and GrpcModule.
    static Result<std::unique_ptr<EtcdClient>> make(const EtcdOptions& options);

    // Makes one attempt. After an error, the transaction may or may not have been applied, and may
    // still be applied later. Errors: full (etcd is over its quota), over_limit (the request is
    // too large), permission, unavailable.
    Result<etcd::TxnResponse> run(const etcd::TxnRequest& request);
    // These two ask the member that has just run a transaction. A failure changes nothing.
    void learn_members();
    struct Space {
        int64_t file_bytes = 0;  // The quota limits this size, which includes free pages.
        int64_t used_bytes = 0;
        int64_t quota_bytes = 0;  // It is the last one that could be read, or else etcd's default.
    };
    std::optional<Space> read_space();
    // A member gets another quota only by a restart, which the connection may hide.
    void recheck_quota() { quota_attempts_ = 0; }
    // Drops the connection. The next attempt goes to the next endpoint.
    void next_endpoint();
    // Makes the attempt in progress and all later ones fail. Any thread.
    void cancel() { channel_->cancel(); }

    const std::string& endpoint() const { return endpoints_[current_]; }
    size_t endpoint_count() const { return endpoints_.size(); }
    bool is_endpoint_configured() const { return current_ < configured_; }

  private:
    EtcdClient(const EtcdOptions& options, std::vector<std::string> endpoints);
    Result<void> read_credentials();
    bool ask(const char* method, google::protobuf::MessageLite& response);

    std::vector<std::string> endpoints_;
    const size_t configured_;
    uint64_t cluster_id_ = 0;  // That of the learnt endpoints.
    int64_t quota_bytes_ = int64_t{2} << 30;
    std::optional<uint64_t> quota_attempts_ = 0;  // It is empty once the quota has been read.
    const Certificates certificates_;
    const std::chrono::milliseconds timeout_;
    size_t current_ = 0;
    PemFiles pem_;
    std::unique_ptr<EtcdChannel> channel_;
};

}  // namespace cinnabar::ipc
