#include "ipc/grpc/grpc_session.hpp"

#include <deque>
#include <mutex>
#include <utility>

#include "base/check.hpp"
#include "cinnabar/grpc.hpp"
#include "ipc/grpc/credentials.hpp"

namespace cinnabar::ipc {

namespace {

// Some megabytes: who leaves that unread is not there.
constexpr size_t kWaitingMax = 20'000;

size_t data_bytes(const v1::Packet& packet) {
    return packet.request().data().size() + packet.response().data().size();
}

// What both sides have in common. A read is always open, until one fails: nothing comes after that,
// and the stream is over.
template <class Reactor>
class Stream : public Session,
               public Reactor,
               public std::enable_shared_from_this<Stream<Reactor>> {
  public:
    explicit Stream(Session::Hearer& hearer) : hearer_(hearer) {}

    void start() {
        self_ = this->shared_from_this();
        this->StartRead(&incoming_);
    }

    void send_bytes(std::string_view head, std::string_view tail, Urgency) override {
        v1::Packet packet;
        CNB_CHECK(packet.ParseFromString(std::string(head).append(tail)));
        std::lock_guard lock(mutex_);
        if (is_over_) return;
        waiting_bytes_ += data_bytes(packet);
        waiting_.push_back(std::move(packet));
        if (waiting_.size() == 1) this->StartWrite(&waiting_.front());
        if (waiting_.size() > kWaitingMax) cancel();
    }
    bool has_room(const std::function<void()>& later) override {
        std::lock_guard lock(mutex_);
        if (is_over_ || waiting_bytes_ <= kRoomBytes) return true;
        on_room_ = later;
        return false;
    }
    bool is_congested() const override {
        std::lock_guard lock(mutex_);
        return waiting_.size() > kWaitingMax / 2;
    }
    void close() override {
        std::lock_guard lock(mutex_);
        if (std::exchange(is_over_, true)) return;
        is_closing_ = true;
        if (waiting_.empty()) finish();
    }

  protected:
    virtual void cancel() = 0;  // what is open fails, soon
    // No write is open, and none will be.
    virtual void finish() = 0;

    void stop(const std::string& why = {}) {
        std::lock_guard lock(mutex_);
        const bool was_over = std::exchange(is_over_, true);
        is_closing_ = false;
        if (!was_over) why_ = why;
        if (!waiting_.empty())
            cancel();
        else if (!was_over)
            finish();
    }
    void tell_end(const std::string& why) {
        hearer_.hear_end(self_, why);
        self_.reset();
    }

    std::string why_;          // it was stopped, by this side; under the lock
    bool is_closing_ = false;  // what waits is still written

  private:
    void OnReadDone(bool ok) override {
        if (!ok) return stop();
        const std::string bytes = incoming_.SerializeAsString();
        const std::string_view packet = bytes;
        if (!packet.empty()) hearer_.hear(self_, {&packet, 1});
        this->StartRead(&incoming_);
    }
    void OnWriteDone(bool ok) override {
        std::lock_guard lock(mutex_);
        waiting_bytes_ -= data_bytes(waiting_.front());
        waiting_.pop_front();
        if (!ok || (is_over_ && !is_closing_)) {
            waiting_.clear();
            waiting_bytes_ = 0;
        }
        if (on_room_ && !is_over_ && waiting_bytes_ <= kRoomBytes / 2)
            std::exchange(on_room_, nullptr)();
        if (!waiting_.empty())
            this->StartWrite(&waiting_.front());
        else if (is_over_)
            finish();
    }

    Session::Hearer& hearer_;
    v1::Packet incoming_;
    mutable std::mutex mutex_;
    std::deque<v1::Packet> waiting_;  // the first is being written
    size_t waiting_bytes_ = 0;
    std::function<void()> on_room_;
    bool is_over_ = false;
    std::shared_ptr<Session> self_;  // until all is done
};

class Caller final : public Stream<grpc::ClientBidiReactor<v1::Packet, v1::Packet>> {
  public:
    Caller(const std::shared_ptr<grpc::Channel>& channel, Session::Hearer& hearer)
        : Stream(hearer), stub_(v1::Peer::NewStub(channel)) {}

    void call() {
        stub_->async()->Session(&context_, this);
        start();
        StartCall();
    }
    void end(const std::string&) override { context_.TryCancel(); }
    Identity other() const override { return identity_of(context_.auth_context().get()); }

  private:
    void cancel() override { context_.TryCancel(); }
    void finish() override {
        if (is_closing_) StartWritesDone();
    }
    void OnDone(const grpc::Status& status) override { tell_end(status.error_message()); }

    const std::unique_ptr<v1::Peer::Stub> stub_;
    grpc::ClientContext context_;
};

class Callee final : public Stream<grpc::ServerBidiReactor<v1::Packet, v1::Packet>> {
  public:
    Callee(grpc::CallbackServerContext& context, Session::Hearer& hearer)
        : Stream(hearer), context_(context) {}

    void end(const std::string& why) override { stop(why); }
    Identity other() const override { return identity_of(context_.auth_context().get()); }

  private:
    void cancel() override { context_.TryCancel(); }
    void finish() override {
        Finish(why_.empty() ? grpc::Status::OK
                            : grpc::Status(grpc::StatusCode::FAILED_PRECONDITION, why_));
    }
    void OnDone() override { tell_end("the incoming session has ended"); }

    grpc::CallbackServerContext& context_;
};

class ChannelDialer final : public Dialer {
  public:
    explicit ChannelDialer(std::shared_ptr<grpc::Channel> channel) : channel_(std::move(channel)) {}

    std::shared_ptr<Session> open(Session::Hearer& hearer) override {
        auto session = std::make_shared<Caller>(channel_, hearer);
        session->call();
        return session;
    }
    // The last channel of a process joins the threads of gRPC, so none of these may drop it.
    bool is_in_use() const override { return channel_.use_count() > 1; }

  private:
    const std::shared_ptr<grpc::Channel> channel_;
};

}  // namespace

std::unique_ptr<Dialer> make_dialer(std::shared_ptr<grpc::Channel> channel) {
    return std::make_unique<ChannelDialer>(std::move(channel));
}

grpc::ServerBidiReactor<v1::Packet, v1::Packet>* SessionService::Session(
    grpc::CallbackServerContext* context) {
    struct Refusal final : grpc::ServerBidiReactor<v1::Packet, v1::Packet> {
        explicit Refusal(const Error& error) { Finish(status_of(error)); }
        void OnDone() override { delete this; }
    };
    if (const auto local = trust_.check_caller(context->peer()); !local)
        return new Refusal(local.error());
    const auto session = std::make_shared<Callee>(*context, hearer_);
    hearer_.hear_begin(session);
    session->start();
    return session.get();
}

grpc::ServerUnaryReactor* SessionService::Join(grpc::CallbackServerContext* context,
                                               const v1::Nothing*, v1::Nothing*) {
    grpc::ServerUnaryReactor* reactor = context->DefaultReactor();
    reactor->Finish(grpc::Status::OK);
    return reactor;
}

}  // namespace cinnabar::ipc
