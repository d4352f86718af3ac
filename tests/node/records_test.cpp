// What a node writes down is read as it was written; and no bytes at all are read as what they are
// not.
#include <gtest/gtest.h>
#include <rapidcheck.h>

#include <random>

#include "node/log/records.hpp"

namespace cinnabar::node {
namespace {

class Maker {
  public:
    explicit Maker(uint64_t seed) : random_(seed) {}

    uint64_t number(uint64_t bits) {
        // Small ones and the greatest are as likely as any other.
        const uint64_t all = (uint64_t{1} << bits) - 1;
        return random_() % 4 == 0 ? all : random_() & (random_() % 2 == 0 ? 3 : all);
    }
    NodeLife life() { return {{number(48)}, static_cast<uint32_t>(number(32))}; }
    Tid tid() { return {life(), number(48)}; }
    std::vector<commit::Edge> edges() {
        std::vector<commit::Edge> edges(number(2));
        for (commit::Edge& edge : edges) {
            edge.node = life();
            for (uint64_t calls = number(3); calls > 0; --calls)
                edge.calls.insert(static_cast<uint32_t>(1 + number(5)));
        }
        return edges;
    }
    commit::Record record() {
        switch (random_() % 6) {
            case 0: {
                commit::Report report{.node = life(),
                                      .serial = static_cast<uint32_t>(number(32)),
                                      .vote = static_cast<Vote>(random_() % 5),
                                      .told = number(1) != 0};
                report.heard = edges();
                report.made = edges();
                std::vector<ServiceId> services(number(3));
                for (ServiceId& service : services)
                    service.value = static_cast<uint16_t>(number(16));
                return commit::Prepared{tid(), life(), report, services};
            }
            case 1: {
                std::vector<commit::Debt> owed(number(3));
                for (commit::Debt& debt : owed) debt = {life(), number(1) != 0};
                return commit::Decided{tid(), static_cast<Outcome>(random_() % 3), owed};
            }
            case 2:
                return commit::Resolved{tid(), life(), life(), static_cast<Outcome>(random_() % 3)};
            case 3: return commit::WrittenOff{tid()};
            case 4: return commit::Withdrawn{tid()};
            default: return commit::Forgotten{tid()};
        }
    }
    uint64_t operator()() { return random_(); }

  private:
    std::mt19937_64 random_;
};

// Pools hold these bytes, so they never change.
TEST(Records, ARegistrationHasItsDocumentedLayout) {
    const Registration registration{0x0807060504030201, 0x100F0E0D0C0B0A09, 0x1817161514131211,
                                    0x201F1E1D1C1B1A19, 0x24232221};
    std::vector<std::byte> bytes;
    for (uint8_t value = 1; value <= 36; ++value) bytes.push_back(std::byte{value});
    EXPECT_EQ(encode(registration), bytes);
    EXPECT_EQ(decode_registration(bytes), registration);
    bytes.pop_back();
    EXPECT_FALSE(decode_registration(bytes));
}

TEST(Records, AreReadAsTheyWereWritten) {
    EXPECT_TRUE(rc::check([](uint64_t seed) {
        Maker make(seed);
        for (int i = 0; i < 100; ++i) {
            const commit::Record record = make.record();
            const std::vector<std::byte> bytes = encode(record);
            const auto read = decode(kind_of(record), bytes);
            RC_ASSERT(read.has_value());
            RC_ASSERT(*read == record);
            for (size_t length = 0; length < bytes.size(); ++length)
                RC_ASSERT(!decode(kind_of(record), Bytes(bytes).first(length)));
        }
        const Tid tid = make.tid();
        RC_ASSERT(decode_tid(encode(tid)) == tid);
    }));
}

// Whatever is read was written so: its encoding is the same bytes again.
TEST(Records, OtherBytesAreRefusedOrMeanOneThing) {
    int understood = 0, refused = 0;
    EXPECT_TRUE(rc::check([&](uint64_t seed) {
        Maker make(seed);
        for (int i = 0; i < 1000; ++i) {
            const commit::Record record = make.record();
            std::vector<std::byte> bytes = encode(record);
            for (uint64_t changes = 1 + make() % 4; changes > 0; --changes)
                bytes[make() % bytes.size()] = static_cast<std::byte>(make());
            if (make() % 4 == 0) bytes.resize(make() % 64);
            const auto read = decode(static_cast<uint16_t>(make() % 6), bytes);
            if (read) RC_ASSERT(encode(*read) == bytes);
            (read ? understood : refused) += 1;
        }
    }));
    EXPECT_GT(understood, 1000);
    EXPECT_GT(refused, 1000);
}

TEST(Records, ACheckpointNamesWhatIsNotInIt) {
    Maker make(1);
    const std::vector<Checkpoint::Open> open = {{make.tid(), {64}}, {make.tid(), {128}}};
    std::vector<std::byte> bytes = encode(Checkpoint{.rest_from = {640}, .open = open});
    bytes.push_back(std::byte{7});
    const auto checkpoint = decode_checkpoint(bytes);
    ASSERT_TRUE(checkpoint);
    EXPECT_EQ(checkpoint->rest_from, Lsn{640});
    EXPECT_EQ(checkpoint->open, open);
    ASSERT_EQ(checkpoint->state.size(), 1u);
    EXPECT_EQ(checkpoint->state[0], std::byte{7});
    EXPECT_FALSE(decode_checkpoint(Bytes(bytes).first(20)));
    EXPECT_FALSE(decode_checkpoint({}));
}

}  // namespace
}  // namespace cinnabar::node
