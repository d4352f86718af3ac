// What the session core assumes of a link (ipc/session/session.hpp), and what the simulated link
// does. Each real link passes these cases.
#include <thread>

#include "ipc/grpc_module.hpp"
#include "ipc/link/direct_link.hpp"
#include "rpc/linked.hpp"

namespace cinnabar::ipc_test {
namespace {

using ipc::Session;

// One end of one session, on a link of its own.
// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class LinkEnd final : private Session::Hearer, private ipc::GrpcHost {
  public:
    LinkEnd(RpcOptions options, bool is_grpc)
        : options_(std::move(options)), trust_(must(ipc::Trust::make(options_))) {
        if (is_grpc)
            grpc_ = must(must(ipc::load_grpc())->make_link(options_, *this, trust_));
        else
            direct_ = must(ipc::DirectLink::start(trust_, options_.ucx_transports));
    }
    LinkEnd(const LinkEnd&) = delete;
    ~LinkEnd() {
        if (const auto open = session()) {
            open->end("the test is over");
            EXPECT_TRUE(soon([this] { return !reasons().empty(); }));
        }
        if (grpc_) grpc_->stop_serving({});
        direct_.reset();
        EXPECT_LE(reasons().size(), 1U);
        session_.reset();
        if (dialer_) soon([this] { return !dialer_->is_in_use(); });
    }

    int serve(const std::string& address) {
        return must(grpc_ ? grpc_->serve(address) : direct_->listen(address, *this, nullptr));
    }
    void dial(const std::string& address) {
        dialer_ = grpc_ ? grpc_->dialer(address) : direct_->dialer(address);
        hear_begin(dialer_->open(*this));
    }
    void send(const std::string& data) {
        v1::Packet packet;
        packet.mutable_request()->set_data(data);
        session()->send(packet);
    }
    std::shared_ptr<Session> session() { return locked(session_); }
    std::vector<std::string> received() { return locked(received_); }
    std::vector<std::string> reasons() { return locked(reasons_); }

  private:
    template <class Value>
    Value locked(const Value& value) {
        const std::lock_guard lock(mutex_);
        return value;
    }

    void hear_begin(const std::shared_ptr<Session>& session) override {
        const std::lock_guard lock(mutex_);
        session_ = session;
    }
    ipc::Heard hear(const std::shared_ptr<Session>& /*session*/, ipc::Packets packets) override {
        const std::lock_guard lock(mutex_);
        EXPECT_TRUE(reasons_.empty());
        for (const std::string_view packet : packets)
            received_.push_back(ipc::parse_packet(packet).value_or(v1::Packet()).request().data());
        return {};
    }
    void hear_end(const std::shared_ptr<Session>& /*session*/, const std::string& why) override {
        const std::lock_guard lock(mutex_);
        reasons_.push_back(why);
    }

    // No call is made.
    static tl::unexpected<Error> unused() { return fail(Errc::failed, "this is not a node"); }
    Session::Hearer& hearer() override { return *this; }
    void on_serving() override {}
    Result<std::optional<Outgoing>> begin_call(const std::string& /*address*/) override {
        return std::nullopt;
    }
    void end_call(const ipc::TaggedCall& /*call*/, std::optional<std::string_view> /*reply*/,
                  bool /*has_failed*/) override {}
    Result<ipc::TaggedCall> read_tag(std::string_view /*tag*/,
                                     const ipc::Identity& /*other*/) override {
        return unused();
    }
    Result<std::shared_ptr<HandlerTurns::Handler>> admit(const ipc::TaggedCall& /*call*/,
                                                         std::string_view /*method*/,
                                                         bool /*takes_turns*/) override {
        return unused();
    }
    Result<std::shared_ptr<Work>> enter_standing(const ipc::TaggedCall& /*call*/) override {
        return unused();
    }
    bool check_writes(const Tid& /*tid*/, const HandlerTurns::Handler* /*handler*/,
                      bool /*has_failed*/) override {
        return false;
    }
    void leave(const commit::CallTag& /*call*/, const std::string& /*method*/,
               node::Services /*called*/) override {}
    std::optional<std::string> encode_reply(const Tid& /*tid*/, const commit::ReplyTag& /*reply*/,
                                            bool /*has_written*/) override {
        return {};
    }
    Result<std::string> obey(const std::string& /*caller*/, const ipc::Identity& /*other*/,
                             const v1::Order& /*order*/) override {
        return unused();
    }

    const RpcOptions options_;
    const ipc::Trust trust_;
    std::mutex mutex_;
    std::vector<std::string> received_, reasons_;
    std::unique_ptr<ipc::GrpcLink> grpc_;
    std::unique_ptr<ipc::DirectLink> direct_;
    std::unique_ptr<ipc::Dialer> dialer_;
    std::shared_ptr<Session> session_;
};

class LinkContract : public Rpc {
  protected:
    std::unique_ptr<LinkEnd> make_end() {
        RpcOptions options;
        add_link_options(options, ++last_id_);
        return std::make_unique<LinkEnd>(options, link_ == Link::grpc);
    }
    std::string serve(LinkEnd& end) {
        return serve_on_link(std::to_string(last_id_), std::bind_front(&LinkEnd::serve, &end));
    }
    // As in a handshake, the side that opens first sends two small packets. It does not wait.
    void with_sessions(const std::function<void(LinkEnd& opener, LinkEnd& acceptor)>& body) {
        on_every_link([&] {
            const auto acceptor = make_end(), opener = make_end();
            opener->dial(serve(*acceptor));
            for (const std::string& data : kGreeting) opener->send(data);
            ASSERT_TRUE(soon([&] { return acceptor->received() == kGreeting; }));
            body(*opener, *acceptor);
        });
    }
    static std::vector<std::string> payloads() {
        std::vector<std::string> all = kGreeting;
        for (size_t i = 0; i < 200; ++i)
            all.emplace_back(i % 50 == 7 ? 300'000 + i : 1 + i, static_cast<char>(i));
        return all;
    }
    static void send_payloads(LinkEnd& from, size_t first) {
        const std::vector<std::string> all = payloads();
        for (const std::string& data : std::span(all).subspan(first)) from.send(data);
    }

    inline static const std::vector<std::string> kGreeting = {"hello", "ready"};
};
INSTANTIATE_TEST_SUITE_P(Ipc, LinkContract, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(LinkContract, PacketsArriveWholeAndInOrderInBothDirectionsAtOnce) {
    with_sessions([](LinkEnd& opener, LinkEnd& acceptor) {
        const std::jthread other([&] { send_payloads(acceptor, 0); });
        send_payloads(opener, kGreeting.size());
        const std::vector<std::string> all = payloads();
        EXPECT_TRUE(soon([&] { return opener.received() == all && acceptor.received() == all; }));
        EXPECT_TRUE(opener.reasons().empty() && acceptor.reasons().empty());
    });
}

TEST_P(LinkContract, ACloseFollowsWhatWasSentAndBothSidesHearTheEnd) {
    for (const bool opener_closes : {true, false})
        with_sessions([&](LinkEnd& opener, LinkEnd& acceptor) {
            LinkEnd &from = opener_closes ? opener : acceptor,
                    &to = opener_closes ? acceptor : opener;
            send_payloads(from, opener_closes ? kGreeting.size() : 0);
            from.session()->close();
            from.send("too late");
            EXPECT_TRUE(soon([&] { return !from.reasons().empty() && !to.reasons().empty(); }));
            EXPECT_TRUE(to.received() == payloads());
        });
}

TEST_P(LinkContract, TheSideThatOpensHearsWhyItIsRefused) {
    with_sessions([](LinkEnd& opener, LinkEnd& acceptor) {
        acceptor.session()->end("not today");
        acceptor.session()->end("nor tomorrow");
        ASSERT_TRUE(soon([&] { return !opener.reasons().empty() && !acceptor.reasons().empty(); }));
        EXPECT_EQ(opener.reasons(), std::vector<std::string>{"not today"});
    });
}

TEST_P(LinkContract, AnAttemptAtAnAddressWithoutAServerEnds) {
    on_every_link([&] {
        const std::string address = serve(*make_end());
        const auto opener = make_end();
        opener->dial(address);
        opener->send("hello");
        ASSERT_TRUE(soon([&] { return !opener->reasons().empty(); }));
        EXPECT_NE(opener->reasons().front(), "");
    });
}

}  // namespace
}  // namespace cinnabar::ipc_test
