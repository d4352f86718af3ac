// The state machine of a session's calls, between two ends whose link delays their parts.
#include <gtest/gtest.h>

#include <deque>
#include <random>

#include "basics.hpp"
#include "ipc/core/calls.hpp"

namespace cinnabar::ipc_test {
namespace {

using ipc::CallPart;
using ipc::Calls;
using ipc::kPartBytesMax;
using Kind = Calls::Arrival::Kind;

// A call's name says how long its request and its reply are, and which letter fills both.
struct End {
    End(uint64_t id, uint64_t limit) : calls({id}, limit), payload_bytes_max(limit) {}

    void send(const CallPart& part) {
        ipc::ProtoWriter head;
        encode_head(part, head);
        link.push_back(std::string(head.view()).append(part.data));
    }
    void call(size_t request_bytes, size_t reply_bytes, char letter) {
        if (!calls.window().has_reserve_for(request_bytes)) return;
        const uint64_t id = calls.begin_call(request_bytes);
        const std::string name = letter + std::to_string(reply_bytes), data(request_bytes, letter);
        ASSERT_TRUE(
            in_flight.try_emplace(id, request_bytes, std::string(reply_bytes, letter)).second);
        const CallPart part{CallPart::Kind::request, id, data, data.size(), "tag", name};
        request_bytes > kPartBytesMax ? calls.queue(part, data) : send(part);
    }
    void respond(size_t index) {
        auto [id, request_bytes, reply] = std::move(running.at(index));
        running.erase(running.begin() + static_cast<ptrdiff_t>(index));
        const Result<std::string> result = reply;
        if (reply.size() > kPartBytesMax)
            return calls.queue(ipc::short_response(id, result), reply, request_bytes);
        calls.end_request(request_bytes);
        send(ipc::short_response(id, result));
    }
    void receive_from(End& other) {
        const std::string packet = std::move(other.link.front());
        other.link.pop_front();
        bool is_right = true;
        ipc::ProtoReader in(packet, is_right);
        const auto kind = static_cast<CallPart::Kind>(in.next());
        const CallPart part = decode_part(kind, in.nested());
        const Calls::Arrival arrival =
            kind == CallPart::Kind::request ? calls.on_request(part) : calls.on_response(part);
        ASSERT_TRUE(is_right && arrival.kind != Kind::malformed);
        if (arrival.kind == Kind::incomplete) return;
        if (kind == CallPart::Kind::response) return check_reply(arrival, other);
        if (arrival.kind == Kind::refused) return send(ipc::short_response(part.id, arrival.data));
        const std::string name(arrival.head.name);
        ASSERT_EQ(arrival.head.tag, "tag");
        ASSERT_TRUE(*arrival.data == std::string(other.in_flight.at(part.id).first, name.at(0)));
        running.emplace_back(part.id, arrival.data->size(),
                             std::string(std::stoul(name.substr(1)), name[0]));
    }
    // No call is refused for the window, and each gets its own reply, once.
    void check_reply(const Calls::Arrival& arrival, const End& other) {
        const auto [request_bytes, reply] = in_flight.extract(arrival.head.id).mapped();
        if (request_bytes > other.payload_bytes_max || reply.size() > payload_bytes_max)
            ASSERT_EQ(code_of(arrival.data), Errc::record_too_large);
        else
            ASSERT_TRUE(arrival.data == reply);
        ++answered;
    }

    Calls calls;
    const uint64_t payload_bytes_max;
    std::deque<std::string> link;
    std::map<uint64_t, std::pair<size_t, std::string>> in_flight;
    std::vector<std::tuple<uint64_t, size_t, std::string>> running;
    size_t answered = 0;
};

TEST(CoreCalls, EveryCallGetsItsOwnReplyWhateverIsDelayed) {
    const uint64_t first = number_from("CINNABAR_SEED", 1);
    for (uint64_t seed = first; seed < first + number_from("CINNABAR_RUNS", 12) && !HasFailure();
         ++seed) {
        SCOPED_TRACE("CINNABAR_SEED=" + std::to_string(seed));
        std::mt19937_64 random(seed);
        std::array ends{End(1, 4 * kPartBytesMax), End(2, 3 * kPartBytesMax)};
        const auto size = [&] {
            return random() % 12 != 0 ? random() % 3
                                      : (1 + random() % 4) * kPartBytesMax + random() % 3 - 1;
        };
        // Each seed has other speeds, so that some fill the windows and some the queues.
        const auto speed = [&] { return static_cast<double>(1 + random() % 8); };
        std::discrete_distribution<> step({3 * speed(), speed(), speed(), 2 * speed()});
        const auto is_busy = [](const End& end) {
            return !end.in_flight.empty() || end.calls.has_queued();
        };
        for (int steps = 0; (steps < 6000 || std::ranges::any_of(ends, is_busy)) && !HasFailure();
             ++steps) {
            ASSERT_LT(steps, 1'000'000);
            const size_t side = random() % 2;
            End &end = ends.at(side), &other = ends.at(1 - side);
            const int kind = step(random);
            if (kind == 0 && steps < 6000)
                end.call(size(), size(), static_cast<char>('a' + random() % 26));
            if (kind == 1 && !end.running.empty()) end.respond(random() % end.running.size());
            if (const auto part = kind == 2 ? end.calls.next_part() : std::nullopt) end.send(*part);
            if (kind == 3 && !other.link.empty()) end.receive_from(other);
        }
        EXPECT_GT(ends[0].answered, 100U);
    }
}

TEST(CoreCalls, RepliesThatWaitForTheLinkHoldHandlersBack) {
    constexpr uint64_t kReplyBytes = 48 << 20;
    Calls calls({1}, kReplyBytes);
    for (uint64_t id = 0; id < 3; ++id) {
        EXPECT_FALSE(calls.has_many_replies());
        ASSERT_EQ(calls.on_request({CallPart::Kind::request, id, "", 0}).kind, Kind::whole);
        calls.queue({CallPart::Kind::response, id}, std::string(kReplyBytes, 'r'));
    }
    EXPECT_TRUE(calls.has_many_replies());
    uint64_t sent = 0;
    while (const auto part = calls.next_part()) sent += part->data.size();
    EXPECT_EQ(sent, 3 * kReplyBytes);
    EXPECT_FALSE(calls.has_many_replies());
}

TEST(CoreCalls, OnlyItsOwnCallFailsIfThereIsNoMemoryForAPayload) {
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    GTEST_SKIP() << "the sanitizer ends the process for such an allocation";
#endif
    Calls calls({1}, UINT64_MAX);
    EXPECT_EQ(code_of(calls.on_request({CallPart::Kind::request, 1, "a", uint64_t{1} << 60}).data),
              Errc::no_memory);
    EXPECT_EQ(calls.on_request({CallPart::Kind::request, 1, "b"}).kind, Kind::incomplete);
    EXPECT_EQ(calls.on_request({CallPart::Kind::request, 2, "c", 1}).data, "c");
}

}  // namespace
}  // namespace cinnabar::ipc_test
