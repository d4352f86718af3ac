// Each carrier has a UCX worker of its own. The senders to one worker share a queue, which a
// process that dies within a message would block for all of them.
#include "ipc/ucx/ucx_context.hpp"

#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "ipc/ucx/ucx_library.hpp"

namespace cinnabar::ipc {

namespace {

constexpr size_t kSendBytesMax = 256 << 10;
// UCX has no event for room in the other side's queue.
constexpr std::chrono::microseconds kSendRetryTime{250};
constexpr std::chrono::nanoseconds kAtOnce{1}, kNever{0};

class OpenContext final : public UcxContext, public std::enable_shared_from_this<OpenContext> {
  public:
    OpenContext(const UcxLibrary& library, ucp_context_h context, bool uses_shared_memory)
        : ucx(library), handle(context), is_shared_memory(uses_shared_memory) {}
    ~OpenContext() override { ucx.cleanup(handle); }

    // The peer opens the memory through /proc, and sends wake-ups to an abstract Unix socket.
    std::string scope() const override {
        if (!is_shared_memory) return {};
        std::string text;
        std::ifstream("/proc/sys/kernel/random/boot_id") >> text;
        std::error_code ignored;
        for (const char* name : {"/proc/self/ns/pid", "/proc/self/ns/net", "/proc/self/ns/ipc"})
            text += std::filesystem::read_symlink(name, ignored).string();
        return text + std::to_string(::geteuid()) + ":" + std::to_string(::getegid());
    }
    Result<std::shared_ptr<UcxCarrier>> make_carrier(UcxCarrier::OnShutDown told) override;

    const UcxLibrary& ucx;
    ucp_context* const handle;
    const bool is_shared_memory;
};

// The descriptor is an epoll set of UCX's events and a timer. The timer stands for all that UCX
// does not signal.
class WorkerCarrier final : public UcxCarrier {
  public:
    WorkerCarrier(std::shared_ptr<OpenContext> context, OnShutDown told)
        : context_(std::move(context)), ucx_(context_->ucx), on_shut_down_(std::move(told)) {}
    ~WorkerCarrier() override {
        if (piece_ != nullptr) ucx_.stream_data_release(endpoint_, piece_);
        if (sending_ != nullptr) ucx_.request_free(sending_);
        if (endpoint_ != nullptr && !context_->is_shared_memory) close_endpoint();
        if (worker_ != nullptr) ucx_.worker_destroy(worker_);
    }

    Result<void> start() {
        epoll_event readable = {.events = EPOLLIN, .data = {}};
        if (::epoll_ctl(events_.get(), EPOLL_CTL_ADD, timer_.get(), &readable) != 0)
            return fail(Errc::no_resource, "UCX gets no file descriptor: raise ulimit -n");
        ucp_worker_params_t parameters = {};
        parameters.field_mask =
            UCP_WORKER_PARAM_FIELD_THREAD_MODE | UCP_WORKER_PARAM_FIELD_EVENT_FD;
        parameters.thread_mode = UCS_THREAD_MODE_SERIALIZED;
        parameters.event_fd = events_.get();
        ucp_address_t* packed = nullptr;
        size_t length = 0;
        ucs_status_t status = ucx_.worker_create(context_->handle, &parameters, &worker_);
        if (status == UCS_OK) status = ucx_.worker_get_address(worker_, &packed, &length);
        if (status != UCS_OK)
            return fail(Errc::no_resource,
                        text_of(status) + ": check the room in /dev/shm, and ulimit -n");
        address_.assign(reinterpret_cast<const char*>(packed), length);
        ucx_.worker_release_address(worker_, packed);
        return {};
    }

    std::string address() const override { return address_; }

    Result<void> connect(const std::string& address) override {
        const std::lock_guard lock(mutex_);
        CNB_CHECK(endpoint_ == nullptr);
        ucp_ep_params_t parameters = {};
        parameters.field_mask = UCP_EP_PARAM_FIELD_REMOTE_ADDRESS;
        parameters.address = reinterpret_cast<const ucp_address_t*>(address.data());
        if (!context_->is_shared_memory) {  // Otherwise a broken connection may abort the process.
            parameters.field_mask |=
                UCP_EP_PARAM_FIELD_ERR_HANDLING_MODE | UCP_EP_PARAM_FIELD_ERR_HANDLER;
            parameters.err_mode = UCP_ERR_HANDLING_MODE_PEER;
            parameters.err_handler.cb = [](void*, ucp_ep_h, ucs_status_t) {};
        }
        const ucs_status_t status = ucx_.ep_create(worker_, &parameters, &endpoint_);
        if (status == UCS_OK) return {};
        return fail(Errc::unavailable,
                    text_of(status) + ": give both nodes the same ucx_transports, or use tcp://");
    }

    int descriptor() const override { return events_.get(); }

    // UCX reports `busy` once for each old wake-up that it discards.
    void prepare_to_wait() override {
        constexpr int kAttempts = 3;
        const std::lock_guard lock(mutex_);
        bool is_armed = false;
        for (int attempt = 0; attempt < kAttempts && !is_armed && !has_piece(); ++attempt)
            is_armed = ucx_.worker_arm(worker_) == UCS_OK;
        const bool has_work = piece_ != nullptr || end_.has_value();
        set_timer(has_work              ? kAtOnce
                  : sending_ != nullptr ? kSendRetryTime
                  : is_armed            ? kNever
                                        : kAtOnce);
    }

    size_t send(std::string_view bytes) override {
        const std::lock_guard lock(mutex_);
        if (sending_ != nullptr || end_) return 0;
        outgoing_ = bytes.substr(0, kSendBytesMax);
        const ucp_request_param_t none = {};
        void* const request =
            ucx_.stream_send_nbx(endpoint_, outgoing_.data(), outgoing_.size(), &none);
        if (request == nullptr) return outgoing_.size();
        if (UCS_PTR_IS_ERR(request))
            end_ = text_of(UCS_PTR_STATUS(request));
        else
            sending_ = request;
        set_timer(kAtOnce);
        return outgoing_.size();
    }

    bool has_room() const override {
        const std::lock_guard lock(mutex_);
        return sending_ == nullptr && !end_;
    }

    Result<size_t> receive(std::span<char> buffer) override {
        const std::lock_guard lock(mutex_);
        size_t filled = 0;
        while (filled < buffer.size() && has_piece()) {
            const size_t copied = unread_.copy(buffer.data() + filled, buffer.size() - filled);
            filled += copied;
            unread_.remove_prefix(copied);
            if (unread_.empty()) ucx_.stream_data_release(endpoint_, std::exchange(piece_, {}));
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
    bool has_piece() {
        while (piece_ == nullptr) {
            size_t length = 0;
            void* const found = ucx_.stream_recv_data_nb(endpoint_, &length);
            if (UCS_PTR_IS_ERR(found)) {
                if (!end_) end_ = text_of(UCS_PTR_STATUS(found));
                return false;
            }
            if (found == nullptr && ucx_.worker_progress(worker_) == 0) return false;
            piece_ = found;
            unread_ = {static_cast<const char*>(found), found == nullptr ? 0 : length};
        }
        return true;
    }

    void finish_sending() {
        if (sending_ == nullptr) return;
        const ucs_status_t status = ucx_.request_check_status(sending_);
        if (status == UCS_INPROGRESS) return;
        ucx_.request_free(std::exchange(sending_, nullptr));
        if (status != UCS_OK && !end_) end_ = text_of(status);
    }

    // A forced close does not wait for the other side.
    void close_endpoint() {
        ucp_request_param_t forced = {};
        forced.op_attr_mask = UCP_OP_ATTR_FIELD_FLAGS;
        forced.flags = UCP_EP_CLOSE_FLAG_FORCE;
        void* const request = ucx_.ep_close_nbx(endpoint_, &forced);
        while (ucx_.worker_progress(worker_) != 0) continue;
        if (UCS_PTR_IS_PTR(request)) ucx_.request_free(request);
    }

    // Setting a timer also takes back its last expiry.
    void set_timer(std::chrono::nanoseconds time) {
        if (!std::exchange(is_timer_set_, time != kNever) && time == kNever) return;
        const itimerspec once = {{}, {0, time.count()}};
        CNB_CHECK(::timerfd_settime(timer_.get(), 0, &once, nullptr) == 0);
    }

    const std::shared_ptr<OpenContext> context_;
    const UcxLibrary& ucx_;
    const OnShutDown on_shut_down_;
    const pool::Descriptor events_{::epoll_create1(EPOLL_CLOEXEC)};
    const pool::Descriptor timer_{::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)};
    std::string address_;

    mutable std::mutex mutex_;
    ucp_worker_h worker_ = nullptr;
    ucp_ep_h endpoint_ = nullptr;
    std::string outgoing_;
    void* sending_ = nullptr;  // This request still reads `outgoing_`.
    void* piece_ = nullptr;    // UCX lends these received bytes, which end with `unread_`.
    std::string_view unread_;
    bool is_timer_set_ = false;
    std::optional<std::string> end_;
};

Result<std::shared_ptr<UcxCarrier>> OpenContext::make_carrier(UcxCarrier::OnShutDown told) {
    const auto carrier = std::make_shared<WorkerCarrier>(shared_from_this(), std::move(told));
    return carrier->start().map([&] { return std::shared_ptr<UcxCarrier>(carrier); });
}

}  // namespace

Result<std::shared_ptr<UcxContext>> UcxContext::open(const std::string& transports,
                                                     bool loopback_only) {
    const bool is_shared_memory = transports.empty();
    const auto loaded = UcxLibrary::load(!is_shared_memory && !loopback_only);
    if (!loaded) return fail(loaded.error());
    const UcxLibrary& ucx = **loaded;
    std::vector<std::pair<const char*, const char*>> settings = {
        {"TLS", is_shared_memory ? "posix" : transports.c_str()}, {"SOCKADDR_TLS_PRIORITY", ""}};
    if (is_shared_memory) settings.emplace_back("MM_RX_BUFS_GROW", "96");  // It is 0.8 MB, not 4.
    if (!is_shared_memory && loopback_only) settings.emplace_back("NET_DEVICES", "lo");

    ucp_config_t* configuration = nullptr;
    ucs_status_t status = ucx.config_read(nullptr, nullptr, &configuration);
    for (const auto& [name, value] : settings)
        if (status == UCS_OK) status = ucx.config_modify(configuration, name, value);
    ucp_params_t parameters = {};
    parameters.field_mask = UCP_PARAM_FIELD_FEATURES | UCP_PARAM_FIELD_MT_WORKERS_SHARED;
    parameters.features = UCP_FEATURE_STREAM | UCP_FEATURE_WAKEUP;
    parameters.mt_workers_shared = 1;
    ucp_context_h context = nullptr;
    if (status == UCS_OK)
        status =
            ucx.init_version(UCP_API_MAJOR, UCP_API_MINOR, &parameters, configuration, &context);
    if (configuration != nullptr) ucx.config_release(configuration);
    if (status == UCS_OK) return std::make_shared<OpenContext>(ucx, context, is_shared_memory);
    return fail(Errc::invalid_argument,
                std::string("UCX cannot start (") + ucx.status_string(status) +
                    "): check ucx_transports, /dev/shm, and the UCX_ variables of the environment");
}

}  // namespace cinnabar::ipc
