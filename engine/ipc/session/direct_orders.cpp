#include "ipc/session/direct_orders.hpp"

#include <future>
#include <utility>

#include "ipc/core/call_part.hpp"
#include "ipc/core/wire.hpp"
#include "ipc/link/direct_link.hpp"
#include "ipc/session/address.hpp"
#include "ipc/session/remote_orders.hpp"

namespace cinnabar::ipc {

namespace {

// Gathers the response. The future is ready when it is whole, or when the session has ended.
// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class OrderHearer final : public Session::Hearer {
  public:
    explicit OrderHearer(std::string address) : address_(std::move(address)) {}

    std::future<Result<std::string>> answer() { return answer_.get_future(); }

  private:
    void hear_begin(const std::shared_ptr<Session>& /*session*/) override {}
    Heard hear(const std::shared_ptr<Session>& /*session*/, Packets packets) override {
        for (const std::string_view bytes : packets)
            add(parse_packet(bytes).value_or(v1::Packet()));
        return {};
    }
    void add(const v1::Packet& packet) {
        if (packet.response().has_size())
            response_ = packet.response();
        else
            *response_.mutable_data() += packet.response().data();
        if (response_.has_size() && response_.data().size() >= response_.size())
            finish(result_of_response(response_.error(), response_.data()));
    }
    void hear_end(const std::shared_ptr<Session>& /*session*/, const std::string& why) override {
        finish(fail(Errc::unavailable, "no node answers at '" + address_ + "' (" + why + ")"));
    }
    void finish(Result<std::string> result) {
        if (!std::exchange(is_finished_, true)) answer_.set_value(std::move(result));
    }

    const std::string address_;
    v1::CallPart response_;
    std::promise<Result<std::string>> answer_;
    bool is_finished_ = false;
};

}  // namespace

void answer_order(Session& session, const std::string& encoded, Node& node,
                  node::Admission& admission, const Trust& trust) {
    v1::Order order;
    const Result<std::string> answer =
        order.ParseFromString(encoded)
            ? obey_operator(node, admission, trust, session.other(), order)
            : admission.refuse(node::Refused::malformed, Errc::invalid_argument,
                               "an operator's order is malformed");
    CallPart part = short_response(0, answer);
    std::string_view rest = answer ? std::string_view(*answer) : part.data;
    for (part.size = rest.size(); part.size || !rest.empty(); part.size.reset()) {
        part.data = rest.substr(0, kPartBytesMax);
        rest.remove_prefix(part.data.size());
        ProtoWriter head;
        encode_head(part, head);
        session.send_bytes(head.view(), part.data, Urgency::immediate);
    }
    session.close();
}

Result<std::string> send_direct_order(const std::string& address, const std::string& name,
                                      const Trust& trust, const Order& order,
                                      std::chrono::milliseconds time) {
    OrderHearer hearer(address);
    auto answer = hearer.answer();
    const auto link = DirectLink::start(trust);
    if (!link) return fail(link.error());
    const std::shared_ptr<Session> session =
        (*link)->dialer(without_ucx(address), name)->open(hearer);
    v1::Packet packet;
    packet.set_order(encode(order).SerializeAsString());
    session->send(packet);
    if (answer.wait_for(time) == std::future_status::timeout) session->end("the time is over");
    return answer.get();
}

}  // namespace cinnabar::ipc
