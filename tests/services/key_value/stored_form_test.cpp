// The records of a KeyValueStore in a pool, as tests/golden/key-value-1.pool.xz has them.
#include "store_fixture.hpp"
#include "test_program.hpp"

namespace cinnabar::services_test {
namespace {

using namespace std::string_literals;
namespace fs = std::filesystem;

// Some rows are in a large checkpoint, some changes are in the log, one transaction is in doubt,
// and one has not voted. The store "empty" has only a checkpoint.
void write_golden_pool(const fs::path& path) {
    must(Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    KeyValueStore store("store"), empty("empty");
    Callee callee(path, {.services = {&store, &empty}});
    must(run_transaction(*callee.node, [&](const Tid& tid) {
        for (const std::string& key : {""s, "\0\xff"s, "erased"s, "in doubt"s})
            must(store.put(tid, key, "saved"));
        return store.put(tid, "large", std::string(100'000, 'x'));
    }));
    must(store.write_checkpoint());
    must(empty.write_checkpoint());
    must(run_transaction(*callee.node, [&](const Tid& tid) {
        return store.erase(tid, "erased").and_then([&] { return store.put(tid, "logged", ""); });
    }));
    const node::Call call = callee.admit(1);
    must(store.scan(call.tag.tid, KeyRange::with_prefix("scanned")));
    must(store.erase(call.tag.tid, "in doubt"));
    must(store.put(call.tag.tid, "prepared", "new"));
    ASSERT_TRUE(callee.reply_with_early_vote(call));
    must(store.put(callee.admit(2).tag.tid, "unfinished", std::string(5000, 'x')));
}

void check_golden_pool(const fs::path& path, bool commits) {
    KeyValueStore store("store"), empty("empty");
    Callee callee(path, {.services = {&store, &empty}});
    Data rows{{"", "saved"},
              {"\0\xff"s, "saved"},
              {"in doubt", "saved"},
              {"large", std::string(100'000, 'x')},
              {"logged", ""}};
    EXPECT_EQ(rows_of(must(store.snapshot())), rows_of(rows));
    EXPECT_EQ(empty.counters().rows, 0U);
    for (const char* key : {"prepared", "scanned too"})
        EXPECT_FALSE(store.put(callee.node->begin(milliseconds(20)).tid(), key, "locked"));
    callee.decide({Callee::kCaller, 1}, commits ? Outcome::committed : Outcome::aborted);
    if (commits) {
        rows.erase("in doubt");
        rows["prepared"] = "new";
    }
    EXPECT_EQ(must(store.scan(callee.node->begin().tid(), KeyRange::all())), rows_of(rows));
    EXPECT_EQ(rows_of(must(store.snapshot())), rows_of(rows));
}

class StoredForm : public node_test::NodeTest {};
INSTANTIATE_TEST_SUITE_P(KeyValue, StoredForm, testing::Values(log_test::kPage),
                         log_test::medium_name);

TEST_P(StoredForm, TheGoldenPoolOpensWhole) {
    for (const bool commits : {false, true}) {
        const fs::path path = folder_ / (commits ? "commit" : "abort");
        const std::string unpack = "xz -dc '" + in_source_tree("tests/golden/key-value-1.pool.xz") +
                                   "' > '" + path.native() + "'";
        ASSERT_EQ(std::system(unpack.c_str()), 0);
        check_golden_pool(path, commits);
    }
}

TEST_P(StoredForm, ANewPoolOpensWhole) {
    write_golden_pool(folder_ / "new");
    if (const char* const keep = std::getenv("CINNABAR_KEEP_GOLDEN"))
        fs::copy(folder_ / "new", keep);
    check_golden_pool(folder_ / "new", true);
}

TEST_P(StoredForm, TheRecordsOfAnotherParticipantOrVersionAreRefused) {
    int pools = 0;
    for (const Fields& record : {Fields{"key", "value"}, Fields{"kv/2", "key", "value"}})
        for (const bool is_saved : {false, true}) {
            const fs::path path = make_pool(++pools, 8 << 20);
            Store other("store");
            {
                const auto node = open_node({&other}, path);
                must(run_transaction(
                    *node, [&](const Tid& tid) { return other.write(tid, "key", record); }));
                if (is_saved) must(other.write_checkpoint());
            }
            KeyValueStore store("store");
            EXPECT_EQ(code_of(Node::open(path, node_options({&store}))), Errc::unsupported_version);
            EXPECT_EQ(code_of(store.snapshot()), Errc::failed);
            Store again("store");
            open_node({&again}, path);
            EXPECT_EQ(again.data, other.data);
        }
}

}  // namespace
}  // namespace cinnabar::services_test
