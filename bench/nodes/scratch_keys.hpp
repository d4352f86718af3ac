// A key prefix in etcd that belongs to one run of the benchmark. Nothing outside it is read or
// written. Throws Error.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "cinnabar/grpc.hpp"

namespace cinnabar::ipc {
class EtcdClient;
}

namespace cinnabar::bench {

class ScratchKeys {
  public:
    // Draws a prefix of 128 random bits, and checks that etcd answers.
    explicit ScratchKeys(const std::string& endpoint);
    // Deletes all keys under the prefix. If that fails, it names the prefix on standard error.
    // The nodes that use the prefix must have ended.
    ~ScratchKeys();

    const EtcdOptions& options() const { return options_; }
    // Creates so many keys in one request, each if it does not exist. Returns the time in us.
    double compare_and_set(uint32_t keys);

  private:
    EtcdOptions options_;
    std::unique_ptr<ipc::EtcdClient> client_;
    uint64_t keys_ = 0;
};

}  // namespace cinnabar::bench
