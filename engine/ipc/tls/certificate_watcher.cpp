#include "ipc/tls/certificate_watcher.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <future>
#include <utility>

#include "base/refused_resource.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

// gRPC reads the key and the chain separately, and tries again if the modification time changes.
Result<void> CertificateWatcher::Copy::replace(const std::string& wanted) {
    if (wanted == content) return {};
    os::Descriptor next = os::Descriptor::adopt(::memfd_create("cinnabar-pem", MFD_CLOEXEC));
    ++version;
    const std::array<timespec, 2> times = {{{version, 0}, {version, 0}}};
    if (!next.valid() ||
        ::write(next.get(), wanted.data(), wanted.size()) != static_cast<ssize_t>(wanted.size()) ||
        ::futimens(next.get(), times.data()) != 0 ||
        (file.valid() && ::dup3(next.get(), file.get(), O_CLOEXEC) < 0))
        return fail(os::system_error(errno, "copy the certificates"));
    if (!file.valid()) file = std::move(next);
    content = wanted;
    return {};
}

CertificateWatcher::CertificateWatcher(Certificates files, std::string revocation_list,
                                       Notify notify)
    : files_(std::move(files)),
      revocation_list_(std::move(revocation_list)),
      notify_(std::move(notify)),
      validated_(files_) {}

// gRPC may read the paths after the descriptors are closed and their numbers reused. The paths lead
// through the watcher's thread, so they end with it.
Result<std::unique_ptr<CertificateWatcher>> CertificateWatcher::start(Certificates files,
                                                                      std::string revocation_list,
                                                                      Notify notify) {
    std::unique_ptr<CertificateWatcher> watcher(
        new CertificateWatcher(std::move(files), std::move(revocation_list), std::move(notify)));
    if (auto loaded = watcher->reload(); !loaded) return fail(std::move(loaded.error()));
    std::promise<std::string> promised_task;
    std::future<std::string> named_task = promised_task.get_future();
    watcher->thread_ =
        os::new_thread([self = watcher.get(), task = std::move(promised_task)]() mutable {
            std::error_code ignored;
            task.set_value(std::filesystem::read_symlink("/proc/thread-self", ignored).string());
            self->watch();
        });
    if (const std::string task = named_task.get(); !task.empty()) {
        const auto path_of = [&](const Copy& copy) {
            return "/proc/" + task + "/fd/" + std::to_string(copy.file.get());
        };
        const std::string own = path_of(watcher->chain_and_key_);
        watcher->validated_ = {path_of(watcher->authority_), own, own};
    }
    return watcher;
}

CertificateWatcher::~CertificateWatcher() {
    {
        const std::lock_guard lock(mutex_);
        is_closing_ = true;
        closing_.notify_one();
    }
    if (thread_.joinable()) thread_.join();
}

Result<void> CertificateWatcher::reload() {
    auto read = read_pem_files(files_, revocation_list_);
    if (!read) return fail(std::move(read.error()));
    // Peers may trust another authority than this node does, so a start is not refused for that.
    const std::string unsigned_text = "the certificate '" + files_.certificate +
                                      "' does not verify against the CA in '" + files_.authority +
                                      "'";
    if (!read->is_signed_by_authority && was_signed_) return fail(Errc::permission, unsigned_text);
    if (!read->is_signed_by_authority && !chain_and_key_.file.valid() && notify_)
        notify_(unsigned_text + "; peers with that CA will refuse it");
    if (!chain_and_key_.file.valid())
        identity_ = read->identity;
    else if (!std::ranges::is_permutation(read->identity, identity_))
        return fail(Errc::permission, "the certificate '" + files_.certificate +
                                          "' has other URIs than before: restart to change them");
    // A node may have run with one of the two from its start.
    if ((could_accept_ && !read->can_accept) || (could_dial_ && !read->can_dial))
        return fail(
            Errc::permission,
            "the certificate '" + files_.certificate +
                "' cannot serve both ends of a session: issue it for serverAuth and clientAuth");
    could_accept_ = read->can_accept;
    could_dial_ = read->can_dial;
    was_signed_ = read->is_signed_by_authority;
    revocations_->set(std::move(read->revoked));
    return authority_.replace(read->authority).and_then([&] {
        return chain_and_key_.replace(read->chain_and_key).map([&] { expiry_ = read->expiry; });
    });
}

void CertificateWatcher::watch() {
    std::string reported;
    std::unique_lock lock(mutex_);
    while (!closing_.wait_for(lock, std::chrono::seconds(1), [this] { return is_closing_; })) {
        const auto loaded = catch_refusal("read the certificates", [this] { return reload(); });
        const std::string problem = loaded ? "" : loaded.error().message;
        if (std::exchange(reported, problem) == problem || !notify_) continue;
        notify_(loaded ? "the certificate files are valid again"
                       : problem + "; the last valid certificates stay in use");
    }
}

}  // namespace cinnabar::ipc
