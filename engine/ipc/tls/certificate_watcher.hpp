// Keeps the last valid set of a node's certificate files, and rereads them every second.
//
// gRPC can renew certificates only from files, and must never see a half-written one. So it is
// given paths to copies in memory, which are replaced atomically. Any thread may call these
// classes.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "ipc/tls/pem_files.hpp"
#include "ipc/tls/revocations.hpp"
#include "os/file.hpp"

namespace cinnabar::ipc {

class CertificateWatcher {
  public:
    using Notify = std::function<void(const std::string&)>;

    // `notify` may be empty. It is called in the watcher's thread when changed files are refused.
    // Errors: as read_pem_files; no_resource, no_memory.
    static Result<std::unique_ptr<CertificateWatcher>> start(Certificates files,
                                                             std::string revocation_list,
                                                             Notify notify);
    CertificateWatcher(const CertificateWatcher&) = delete;
    CertificateWatcher& operator=(const CertificateWatcher&) = delete;
    ~CertificateWatcher();

    // The paths of the copies, which name nothing once the watcher is gone. Without /proc they are
    // the original paths.
    const Certificates& validated() const { return validated_; }
    // A renewal cannot change it.
    const Identity& identity() const { return identity_; }
    std::chrono::sys_seconds expiry() const { return expiry_; }
    std::shared_ptr<const Revocations> revocations() const { return revocations_; }

  private:
    // A file in memory whose descriptor keeps its number.
    struct Copy {
        os::Descriptor file{-1};
        std::string content;
        time_t version = 0;

        Result<void> replace(const std::string& wanted);
    };

    CertificateWatcher(Certificates files, std::string revocation_list, Notify notify);
    Result<void> reload();
    void watch();

    const Certificates files_;
    const std::string revocation_list_;
    const Notify notify_;
    const std::shared_ptr<Revocations> revocations_ = std::make_shared<Revocations>();
    Certificates validated_;
    Identity identity_;
    bool was_signed_ = false;  // The set in use verified against its authority.
    bool could_accept_ = false, could_dial_ = false;
    std::atomic<std::chrono::sys_seconds> expiry_;
    Copy authority_;
    Copy chain_and_key_;
    std::mutex mutex_;
    std::condition_variable closing_;
    bool is_closing_ = false;
    std::thread thread_;
};

}  // namespace cinnabar::ipc
