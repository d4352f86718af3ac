// Whatever peers say, in tags and messages: it is refused, or a real node takes it and goes on.
// Fields are drawn from few values, so that they meet; some bytes are changed afterwards.
// CINNABAR_RUNS=n: so many nodes, each with 2000 words; CINNABAR_SEED.
#include <random>

#include "branches.hpp"
#include "commit/describe.hpp"
#include "ipc/core/wire.hpp"
#include "node/opening.hpp"
#include "reflected.pb.h"

namespace cinnabar::ipc_test {
namespace {

class Babbler {
  public:
    explicit Babbler(uint64_t seed) : random_(seed) {}
    uint64_t below(uint64_t end) { return random_() % end; }

    template <class Message>
    std::string say() {
        Message message;
        fill(message);
        std::string bytes = message.SerializeAsString();
        if (!bytes.empty() && below(8) == 0)
            bytes[below(bytes.size())] = static_cast<char>(random_());
        if (below(50) == 0) bytes.resize(below(2 * bytes.size() + 1));
        return bytes;
    }

  private:
    using Field = google::protobuf::FieldDescriptor;

    uint64_t number(const Field& field) {
        if (below(100) == 0) return UINT64_MAX >> below(64);
        if (field.name() == "incarnation" || field.name() == "key") return 1;
        if (field.name() == "time_left_ms") return 3'600'000;
        if (field.name() == "sequence") return 1 + ++tids_ / 40;
        return field.name() == "vote" || field.name() == "answer" ? below(6) : 1 + below(3);
    }

    void fill(google::protobuf::Message& message) {
        const auto& type = *message.GetDescriptor();
        if (const auto* one = type.FindOneofByName("content"))
            return fill(message, *one->field(static_cast<int>(below(one->field_count()))));
        for (int i = 0; i < type.field_count(); ++i)
            for (uint64_t n = type.field(i)->is_repeated() ? below(3) : below(30) != 0; n > 0; --n)
                fill(message, *type.field(i));
    }
    void fill(google::protobuf::Message& in, const Field& field) {
        const auto& of = *in.GetReflection();
        if (field.cpp_type() == Field::CPPTYPE_MESSAGE)
            return fill(field.is_repeated() ? *of.AddMessage(&in, &field)
                                            : *of.MutableMessage(&in, &field));
        const uint64_t value = number(field);
        const auto low = static_cast<uint32_t>(value);
        if (field.cpp_type() == Field::CPPTYPE_UINT64)
            field.is_repeated() ? of.AddUInt64(&in, &field, value)
                                : of.SetUInt64(&in, &field, value);
        if (field.cpp_type() == Field::CPPTYPE_BOOL) of.SetBool(&in, &field, value == 1);
        if (field.cpp_type() != Field::CPPTYPE_UINT32) return;
        if (!field.is_repeated()) return of.SetUInt32(&in, &field, low);
        for (const uint32_t end : {1u, low}) of.AddUInt32(&in, &field, end);
    }

    std::mt19937_64 random_;
    uint64_t tids_ = 0;
};

class Fuzz : public node_test::NodeTest {
  protected:
    void hear_call(node::Manager& manager, Accounts& accounts, Babbler& babbler) {
        const auto call = ipc::decode_call(babbler.say<reflected::Call>());
        // No session speaks for this node itself.
        if (!call || call->call.tag.caller.node == NodeId{1} || !manager.remote().admit(call->call))
            return;
        ++calls_;
        const Tid& tid = call->call.tag.tid;
        (void)accounts.add(tid, 1, 1);
        if (const auto made = manager.remote().make_call(tid, {{2}, 1}, true)) {
            const auto reply = ipc::decode_reply(babbler.say<reflected::Reply>());
            manager.remote().call_returned(made->tag, reply ? reply->tag : commit::ReplyTag{});
        }
        manager.remote().leave(call->call.tag, static_cast<EarlyVote>(babbler.below(3)));
    }
    void hear_message(node::Manager& manager, Babbler& babbler) {
        uint64_t proof = 0;
        const auto message = ipc::decode_message(babbler.say<reflected::Message>(), proof);
        ++(message ? messages_ : refused_);
        if (!message) return;
        ipc::ProtoWriter again;
        ipc::encode(*message, proof, again);
        EXPECT_EQ(commit::describe(ipc::decode_message(again.view(), proof).value()),
                  commit::describe(*message));
        manager.remote().receive({{2 + babbler.below(2)}, 1}, *message);
    }

    uint64_t calls_ = 0, messages_ = 0, refused_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Ipc, Fuzz, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Fuzz, ANodeHearsAnythingAndOpensAgain) {
    const uint64_t first = number_from("CINNABAR_SEED", std::random_device()());
    const uint64_t runs = number_from("CINNABAR_RUNS", 20);
    std::cout << "CINNABAR_SEED=" << first << std::endl;
    for (uint64_t seed = first; seed < first + runs; ++seed) {
        Babbler babbler(seed);
        Accounts accounts("accounts"), again("accounts");
        auto manager = must(node::open_manager(path_, node_options({&accounts})));
        for (int i = 0; i < 2000; ++i)
            i % 4 == 0 ? hear_call(*manager, accounts, babbler) : hear_message(*manager, babbler);
        manager->operations().transactions();
        manager.reset();
        const auto opened = Node::open(path_, node_options({&again}));
        ASSERT_TRUE(opened) << seed << ": " << opened.error().message;
        EXPECT_EQ(again.balance(1), accounts.balance(1)) << seed;
        std::filesystem::remove(path_);
        create(64 << 10);
    }
    EXPECT_GT(std::min({calls_, messages_, refused_}), 10 * runs);
}

}  // namespace
}  // namespace cinnabar::ipc_test
