#include "ipc/session/direct_orders.hpp"

#include <functional>
#include <future>
#include <utility>

#include "ipc/core/call_part.hpp"
#include "ipc/core/wire.hpp"
#include "ipc/link/direct_link.hpp"
#include "ipc/session/address.hpp"
#include "ipc/session/encoded_order.hpp"

namespace cinnabar::ipc {

namespace {

// Gathers the response. The future is ready when it is whole, or when the session has ended.
// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class OrderHearer final : public Session::Hearer {
  public:
    // `describe_end` turns the reason for an early end of the session into the error's message.
    using DescribeEnd = std::function<std::string(const std::string& why)>;
    explicit OrderHearer(DescribeEnd describe_end) : describe_end_(std::move(describe_end)) {}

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
        finish(fail(Errc::unavailable, describe_end_(why)));
    }
    void finish(Result<std::string> result) {
        if (!std::exchange(is_finished_, true)) answer_.set_value(std::move(result));
    }

    const DescribeEnd describe_end_;
    v1::CallPart response_;
    std::promise<Result<std::string>> answer_;
    bool is_finished_ = false;
};

// The hearer outlives the link.
Result<std::string> exchange_order(
    const Trust& trust, const Order& order, std::chrono::milliseconds time, OrderHearer& hearer,
    const std::function<std::shared_ptr<Session>(DirectLink&)>& open) {
    auto answer = hearer.answer();
    const auto link = DirectLink::start(trust);
    if (!link) return fail(link.error());
    const std::shared_ptr<Session> session = open(**link);
    v1::Packet packet;
    packet.set_order(encode(order).SerializeAsString());
    session->send(packet);
    if (answer.wait_for(time) == std::future_status::timeout) session->end("the time is over");
    return answer.get();
}

}  // namespace

Result<std::string> send_direct_order(const std::string& address, const std::string& name,
                                      const Trust& trust, const Order& order,
                                      std::chrono::milliseconds time) {
    OrderHearer hearer([&](const std::string& why) {
        return "no node answers at '" + address + "' (" + why + ")";
    });
    return exchange_order(trust, order, time, hearer, [&](DirectLink& link) {
        return link.dialer(without_ucx(address), name)->open(hearer);
    });
}

Result<std::string> send_to_order_socket(const std::string& address, const std::string& socket_name,
                                         const Trust& trust, const Order& order,
                                         std::chrono::milliseconds time) {
    OrderHearer hearer([&](const std::string& why) {
        return "the node at '" + address + "' does not answer at its socket for operators (" + why +
               "). If it is in another container or behind a forwarded port, it cannot tell your "
               "user: run the command in its network namespace, give it an ipc:// address, or "
               "configure certificates";
    });
    return exchange_order(trust, order, time, hearer, [&](DirectLink& link) {
        return link.open_order_socket(socket_name, hearer);
    });
}

}  // namespace cinnabar::ipc
