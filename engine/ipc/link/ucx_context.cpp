// Each carrier has a UCX worker of its own. The senders to one worker share a queue, which a
// process that dies within a message would block for all of them.
//
// The bytes travel as tagged messages, which keep their order, and without UCX's handling of failed
// peers. Its streams and that handling need a handshake, and UCX 1.13 aborts the process if an
// endpoint is closed during that.
//
// Releases up to 0.4.0 have only the transport `posix` (ucx_memory.hpp). For such a peer this
// process names its own segments by files. It sends only messages that fit into the peer's queue,
// so it maps nothing of the peer after connect().
#include "ipc/link/ucx_context.hpp"

#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <filesystem>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "ipc/headroom.hpp"
#include "ipc/link/ucx_library.hpp"
#include "ipc/link/ucx_memory.hpp"

namespace cinnabar::ipc {

namespace {

// Such a message is one packet of UCX, so a closed worker holds no half of one.
constexpr size_t kMessageBytesMax = 8000;
// An element of the queue has 128 bytes, of which UCX's header and the tag take 36.
constexpr size_t kInlineBytesMax = 88;
// UCX aborts the process if it runs out of descriptors in some places.
constexpr size_t kSpareDescriptors = 16;
constexpr std::chrono::seconds kPauseAfterFailure{1};
// UCX has no event for room in the other side's queue.
constexpr std::chrono::microseconds kSendRetryTime{250};
constexpr std::chrono::nanoseconds kAtOnce{1}, kNever{0};

// UCX has one thread for all workers, which ends with the last of them. A child of fork() inherits
// the workers without the thread. An os::ForkBarrier guards these two, and UCX's global locks.
size_t live_workers = 0;
pid_t process_with_thread = 0;

// The peer looks this process up in /proc, and sends wake-ups to an abstract Unix socket.
std::string machine_and_namespaces() {
    std::string text = os::boot_id();
    std::error_code ignored;
    for (const char* name : {"/proc/self/ns/pid", "/proc/self/ns/net", "/proc/self/ns/ipc"})
        text += std::filesystem::read_symlink(name, ignored).string();
    return text;
}

class OpenContext final : public UcxContext, public std::enable_shared_from_this<OpenContext> {
  public:
    OpenContext(const UcxLibrary& library, const std::string& transports, bool loopback_only)
        : ucx(library),
          is_shared_memory_(transports.empty()),
          loopback_only_(loopback_only),
          transports_(is_shared_memory_ ? "posix" : transports) {}
    ~OpenContext() override {
        const os::ForkBarrier barrier;
        for (ucp_context* const context : {handle_, posix_handle_})
            if (context != nullptr) ucx.cleanup(context);
    }

    // Creates UCX's context at the first call.
    Result<ucp_context_h> handle(bool with_posix);

    std::string scope() const override {
        if (!is_shared_memory_) return {};
        return place_ + std::to_string(::geteuid()) + ":" + std::to_string(::getegid());
    }
    Result<std::shared_ptr<UcxCarrier>> make_carrier(bool peer_avoids_posix,
                                                     UcxCarrier::OnShutDown told) override;

    const UcxLibrary& ucx;

  private:
    const bool is_shared_memory_, loopback_only_;
    const std::string transports_;
    ucp_context_h handle_ = nullptr, posix_handle_ = nullptr;
    const std::string place_ = machine_and_namespaces();

    // UCX prints each failure, and peers try again 40 times a second. So one is remembered.
    std::mutex mutex_;
    Error failure_;
    std::chrono::steady_clock::time_point try_again_;
};

// The descriptor is an epoll set of UCX's events and a timer. The timer stands for all that UCX
// does not signal.
class WorkerCarrier final : public UcxCarrier {
  public:
    WorkerCarrier(std::shared_ptr<OpenContext> context, size_t message_bytes_max, OnShutDown told)
        : context_(std::move(context)),
          ucx_(context_->ucx),
          message_bytes_max_(message_bytes_max),
          on_shut_down_(std::move(told)) {}
    ~WorkerCarrier() override {
        if (worker_ == nullptr) return;
        // UCX warns of messages that it has taken from the queue, and that were not received.
        while (take_message()) unread_ = {};
        if (receiving_ != nullptr) ucx_.request_cancel(worker_, receiving_);
        for (void* const request : {receiving_, sending_})
            if (request != nullptr) ucx_.request_free(request);
        const os::ForkBarrier barrier;
        ucx_.worker_destroy(worker_);
        --live_workers;
    }

    Result<void> start(ucp_context_h handle) {
        if (auto enough = check_descriptors(kSpareDescriptors, "start UCX"); !enough) return enough;
        epoll_event readable = {.events = EPOLLIN, .data = {}};
        if (::epoll_ctl(events_.get(), EPOLL_CTL_ADD, timer_.get(), &readable) != 0)
            return fail(os::system_error(errno, "start UCX"));
        ucp_worker_params_t parameters = {};
        parameters.field_mask =
            UCP_WORKER_PARAM_FIELD_THREAD_MODE | UCP_WORKER_PARAM_FIELD_EVENT_FD;
        parameters.thread_mode = UCS_THREAD_MODE_SERIALIZED;
        parameters.event_fd = events_.get();
        ucp_address_t* packed = nullptr;
        size_t length = 0;
        const os::ForkBarrier barrier;
        const NewSegments segments;
        ucs_status_t status = ucx_.worker_create(handle, &parameters, &worker_);
        if (status == UCS_OK && live_workers++ == 0) process_with_thread = ::getpid();
        if (status == UCS_OK) status = ucx_.worker_get_address(worker_, &packed, &length);
        if (status != UCS_OK)
            return fail(Errc::no_resource,
                        text_of(status) + ": check ulimit -n, and the limits of ipcs -lm");
        address_.assign(reinterpret_cast<const char*>(packed), length);
        ucx_.worker_release_address(worker_, packed);
        return segments.restrict_to_owner();
    }

    std::string address() const override { return address_; }

    Result<void> connect(const std::string& address) override {
        const std::lock_guard lock(mutex_);
        CNB_CHECK(endpoint_ == nullptr);
        ucp_ep_params_t parameters = {};
        parameters.field_mask = UCP_EP_PARAM_FIELD_REMOTE_ADDRESS;
        parameters.address = reinterpret_cast<const ucp_address_t*>(address.data());
        if (auto enough = check_descriptors(kSpareDescriptors / 2, "connect UCX"); !enough)
            return enough;
        const ucs_status_t status = ucx_.ep_create(worker_, &parameters, &endpoint_);
        if (status == UCS_OK) return {};
        if (status == UCS_ERR_ENDPOINT_TIMEOUT && !context_->scope().empty())
            return fail(Errc::unavailable,
                        "UCX cannot find the other process in /proc: use tcp:// or ipc://");
        return fail(Errc::unavailable,
                    text_of(status) + ": give both nodes the same ucx_transports, or use tcp://");
    }

    int descriptor() const override { return events_.get(); }

    // UCX reports `busy` once for each old wake-up that it discards.
    void prepare_to_wait() override {
        constexpr int kAttempts = 3;
        const std::lock_guard lock(mutex_);
        bool is_armed = false;
        for (int attempt = 0; attempt < kAttempts && !is_armed && !has_unread(); ++attempt)
            is_armed = ucx_.worker_arm(worker_) == UCS_OK;
        const bool has_work = !unread_.empty() || end_.has_value();
        set_timer(has_work              ? kAtOnce
                  : sending_ != nullptr ? kSendRetryTime
                  : is_armed            ? kNever
                                        : kAtOnce);
    }

    size_t send(std::string_view bytes) override {
        const std::lock_guard lock(mutex_);
        if (sending_ != nullptr || end_) return 0;
        outgoing_ = bytes.substr(0, message_bytes_max_);
        const ucp_request_param_t none = {};
        void* const request =
            ucx_.tag_send_nbx(endpoint_, outgoing_.data(), outgoing_.size(), 0, &none);
        if (request == nullptr) return outgoing_.size();
        if (UCS_PTR_IS_ERR(request))
            end_ = text_of(UCS_PTR_STATUS(request));
        else
            sending_ = request;
        set_timer(kAtOnce);
        return outgoing_.size();
    }

    bool has_cheap_writes() const override { return true; }
    bool has_room() const override {
        const std::lock_guard lock(mutex_);
        return sending_ == nullptr && !end_;
    }

    Result<size_t> receive(std::span<char> buffer) override {
        const std::lock_guard lock(mutex_);
        size_t filled = 0;
        while (filled < buffer.size() && has_unread()) {
            const size_t copied = unread_.copy(buffer.data() + filled, buffer.size() - filled);
            filled += copied;
            unread_.remove_prefix(copied);
        }
        finish_sending();
        if (filled == 0 && end_) return fail(Errc::unavailable, *end_);
        return filled;
    }

    void hang_up(const std::string& why) override {
        const std::lock_guard lock(mutex_);
        if (!end_) end_ = why;
        set_timer(kAtOnce);
    }

    void shut_down(const std::string& why) override {
        hang_up(why);
        on_shut_down_(why);
    }

  private:
    std::string text_of(ucs_status_t status) const {
        return std::string("UCX has failed (") + ucx_.status_string(status) + ")";
    }

    // UCX buffers all that progress takes from the queue, so progress waits until that is read.
    bool has_unread() {
        while (unread_.empty() && !take_message())
            if (ucx_.worker_progress(worker_) == 0) return false;
        return true;
    }

    bool take_message() {
        if (receiving_ == nullptr) {
            ucp_request_param_t always_a_request = {};
            always_a_request.op_attr_mask = UCP_OP_ATTR_FLAG_NO_IMM_CMPL;
            void* const request = ucx_.tag_recv_nbx(worker_, incoming_.data(), incoming_.size(), 0,
                                                    0, &always_a_request);
            if (UCS_PTR_IS_ERR(request)) return has_succeeded(UCS_PTR_STATUS(request));
            receiving_ = request;
        }
        ucp_tag_recv_info_t message = {};
        const ucs_status_t status = ucx_.tag_recv_request_test(receiving_, &message);
        if (status == UCS_INPROGRESS) return false;
        ucx_.request_free(std::exchange(receiving_, nullptr));
        if (status == UCS_OK) unread_ = {incoming_.data(), message.length};
        return has_succeeded(status) && !unread_.empty();
    }

    bool has_succeeded(ucs_status_t status) {
        if (status != UCS_OK && !end_) end_ = text_of(status);
        return status == UCS_OK;
    }

    void finish_sending() {
        if (sending_ == nullptr) return;
        const ucs_status_t status = ucx_.request_check_status(sending_);
        if (status == UCS_INPROGRESS) return;
        ucx_.request_free(std::exchange(sending_, nullptr));
        has_succeeded(status);
    }

    // Setting a timer also takes back its last expiry.
    void set_timer(std::chrono::nanoseconds time) {
        if (!std::exchange(is_timer_set_, time != kNever) && time == kNever) return;
        const itimerspec once = {{}, {0, time.count()}};
        CNB_CHECK(::timerfd_settime(timer_.get(), 0, &once, nullptr) == 0);
    }

    const std::shared_ptr<OpenContext> context_;
    const UcxLibrary& ucx_;
    const size_t message_bytes_max_;
    const OnShutDown on_shut_down_;
    const os::Descriptor events_{::epoll_create1(EPOLL_CLOEXEC)};
    const os::Descriptor timer_{::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)};
    std::string address_;

    mutable std::mutex mutex_;
    ucp_worker_h worker_ = nullptr;
    ucp_ep_h endpoint_ = nullptr;
    std::string outgoing_;
    void* sending_ = nullptr;  // This request still reads `outgoing_`.
    std::array<char, kMessageBytesMax> incoming_ = {};
    void* receiving_ = nullptr;  // This request fills `incoming_`.
    std::string_view unread_;    // It is the rest of the last message there.
    bool is_timer_set_ = false;
    std::optional<std::string> end_;
};

Result<std::shared_ptr<UcxCarrier>> OpenContext::make_carrier(bool peer_avoids_posix,
                                                              UcxCarrier::OnShutDown told) {
    const std::lock_guard lock(mutex_);
    const auto now = std::chrono::steady_clock::now();
    if (now < try_again_) return fail(failure_);
    const bool with_posix = !peer_avoids_posix && without_posix(transports_) != transports_;
    auto carrier = std::make_shared<WorkerCarrier>(
        shared_from_this(), with_posix ? kInlineBytesMax : kMessageBytesMax, std::move(told));
    const Result<void> started =
        handle(with_posix).and_then([&](ucp_context_h context) { return carrier->start(context); });
    if (started) return carrier;
    try_again_ = now + kPauseAfterFailure;
    return fail(failure_ = started.error());
}

// Without adaptive progress, UCX's thread does nothing for shared memory.
Result<ucp_context_h> OpenContext::handle(bool with_posix) {
    ucp_context_h& context = with_posix ? posix_handle_ : handle_;
    if (context != nullptr) return context;
    const os::ForkBarrier barrier;
    const std::string safe_transports = without_posix(transports_);
    if (safe_transports != "sysv" && live_workers != 0 && process_with_thread != ::getpid())
        return fail(Errc::invalid_argument,
                    "UCX's network transports do not work in a child that was forked during a UCX "
                    "session: fork earlier, or use tcp://");
    std::vector<std::pair<const char*, const char*>> settings = {
        {"TLS", (with_posix ? transports_ : safe_transports).c_str()},
        {"SOCKADDR_TLS_PRIORITY", ""},
        {"RNDV_THRESH", "inf"},
        {"ADAPTIVE_PROGRESS", "n"}};
    if (is_shared_memory_) settings.emplace_back("MM_RX_BUFS_GROW", "96");  // It is 0.8 MB, not 4.
    if (!is_shared_memory_ && loopback_only_) settings.emplace_back("NET_DEVICES", "lo");
    // UCX 1.13 knows only the first name, and 1.18 only the second. An unknown name is a warning.
    if (with_posix && UCP_API_MINOR < 18) settings.emplace_back("USE_PROC_LINK", "n");
    if (with_posix && UCP_API_MINOR > 13) settings.emplace_back("POSIX_USE_PROC_LINK", "n");

    ucp_config_t* configuration = nullptr;
    ucs_status_t status = ucx.config_read(nullptr, nullptr, &configuration);
    for (const auto& [name, value] : settings)
        if (status == UCS_OK) status = ucx.config_modify(configuration, name, value);
    ucp_params_t parameters = {};
    parameters.field_mask = UCP_PARAM_FIELD_FEATURES | UCP_PARAM_FIELD_MT_WORKERS_SHARED;
    parameters.features = UCP_FEATURE_TAG | UCP_FEATURE_WAKEUP;
    parameters.mt_workers_shared = 1;
    if (status == UCS_OK)
        status =
            ucx.init_version(UCP_API_MAJOR, UCP_API_MINOR, &parameters, configuration, &context);
    if (configuration != nullptr) ucx.config_release(configuration);
    if (status == UCS_OK) return context;
    return fail(Errc::invalid_argument,
                std::string("UCX cannot start (") + ucx.status_string(status) +
                    "): check ucx_transports, and the UCX_ variables of the environment");
}

}  // namespace

Result<std::shared_ptr<UcxContext>> UcxContext::open(const std::string& transports,
                                                     bool loopback_only) {
    const auto loaded = UcxLibrary::load(!transports.empty() && !loopback_only);
    if (!loaded) return fail(loaded.error());
    auto context = std::make_shared<OpenContext>(**loaded, transports, loopback_only);
    if (const auto started = context->handle(false); !started) return fail(started.error());
    return context;
}

}  // namespace cinnabar::ipc
