// The ready oracles, each with digests that are right and ones that are not.
#include <gtest/gtest.h>

#include <cinnabar/crash.hpp>

namespace kit_test {
namespace {

namespace crash = cinnabar::crash;

// The first `acknowledged` of these are.
crash::History history_of(const std::vector<std::string>& operations, size_t acknowledged) {
    crash::History history;
    for (const std::string& what : operations) history.begin(what);
    for (size_t i = 0; i < acknowledged; ++i) history.acknowledge(i);
    return history;
}

struct Case {
    std::string digest;
    std::string words;  // of what is wrong; empty: right
};

void expect(const crash::Oracle& oracle, const crash::History& history,
            const std::vector<Case>& cases) {
    for (const auto& [digest, words] : cases) {
        const std::string wrong = oracle(digest, history);
        EXPECT_EQ(wrong.empty(), words.empty()) << digest << ": " << wrong;
        EXPECT_NE(wrong.find(words), std::string::npos) << digest << ": " << wrong;
    }
}

TEST(Oracle, PrefixOfAppends) {
    expect(crash::prefix_of_appends(), history_of({"a", "b", "c"}, 1),
           {{"a\n", ""},
            {"a\nb", ""},
            {"a\nb\nc\n", ""},
            {"", "1 were acknowledged"},
            {"b\n", "only the first 0 of 3"},
            {"a\nc\n", "followed by 'c'"},
            {"a\nb\nc\nd\n", "followed by 'd'"},
            {"a\na\n", "followed by 'a'"},
            {"a\n\n", "followed by ''"}});
    expect(crash::prefix_of_appends(), history_of({}, 0), {{"", ""}, {"x", "followed by 'x'"}});
    // One operation, two records.
    expect(crash::prefix_of_appends(), history_of({"a\nb", "c"}, 1),
           {{"a\nb\n", ""}, {"a\n", "1 were acknowledged"}});
}

TEST(Oracle, AcknowledgedSubset) {
    expect(crash::acknowledged_subset(), history_of({"a", "b", "b", "c"}, 2),
           {{"b\na\n", ""},
            {"c\nb\na\nb\n", ""},
            {"a\n", "'b' was acknowledged and is missing"},
            {"a\nb\nx\n", "'x' was recovered but never written"},
            {"a\nb\na\n", "'a' was recovered but never written, or was recovered too many times"}});
}

// The operation in flight comes first, and is no excuse for the acknowledged one.
TEST(Oracle, EqualTextsInFlightAndAcknowledged) {
    crash::History history;
    history.begin("a\nb");
    history.acknowledge(history.begin("a\nb"));
    for (const crash::Oracle& oracle : {crash::acknowledged_subset(), crash::atomic_records()})
        expect(oracle, history,
               {{"a\nb\n", ""},
                {"a\nb\na\nb\n", ""},
                {"", "was acknowledged and is missing"},
                {"a\nb\na\nb\na\nb\n", "or was recovered too many times"}});
    expect(crash::atomic_records(), history, {{"a\nb\na\n", "only 1 of 2 records were recovered"}});
}

// What another operation wrote is no part of one that has lines in common with it.
TEST(Oracle, OperationsWithLinesInCommon) {
    expect(crash::atomic_records(), history_of({"a\nb", "a\nc", "d\nd"}, 0),
           {{"a\nc\n", ""},
            {"a\nb\na\nc\n", ""},
            {"a\n", "the operation 'a\\x0ab' is partial: only 1 of 2"},
            {"d\n", "only 1 of 2 records were recovered"},
            {"d\nd\n", ""}});
}

TEST(Oracle, AnEmptyRecordIsALine) {
    for (const crash::Oracle& oracle :
         {crash::prefix_of_appends(), crash::acknowledged_subset(), crash::atomic_records()})
        expect(oracle, history_of({"", "a"}, 1),
               {{"\n", ""}, {"\na\n", ""}, {"", "acknowledged"}, {"a\n", "acknowledged"}});
}

TEST(Oracle, AtomicRecords) {
    expect(crash::atomic_records(), history_of({"a\nb", "c\nd\ne"}, 1),
           {{"b\na\n", ""},
            {"a\nb\nc\nd\ne\n", ""},
            {"a\nb\nc\ne\n", "only 2 of 3 records were recovered"},
            {"a\n", "only 1 of 2 records were recovered"},
            {"c\nd\ne\n", "was acknowledged and is missing"},
            {"a\nb\nz\n", "'z' was recovered but never written"}});
}

TEST(Oracle, EqualToARun) {
    // A counter: its state is the sum.
    const auto model = [](std::span<const crash::History::Operation> done) {
        int sum = 0;
        for (const auto& operation : done) sum += std::stoi(operation.what);
        return std::to_string(sum);
    };
    expect(crash::equal_to_a_run(model), history_of({"5", "7", "-2"}, 1),
           {{"5", ""},
            {"12", ""},
            {"10", ""},
            {"0", "'0' is not the state after any prefix of 1 to 3 operations"},
            {"7", "is not the state"}});
}

// What was recovered may be any bytes; the report is text, and valid JSON.
TEST(Oracle, WhatIsWrongIsText) {
    crash::Report report;
    report.violations.emplace_back();
    report.violations[0].what =
        crash::prefix_of_appends()("\xFF\x01\n", history_of({"a"}, 0)) + "\"\\\xFF";
    EXPECT_NE(report.text().find("'\\xff\\x01'"), std::string::npos) << report.text();
    const std::string json = report.json();
    EXPECT_NE(json.find(R"('\\xff\\x01'\"\\\uf7ff")"), std::string::npos) << json;
}

// A path in UTF-8 is one in JSON too.
TEST(Oracle, WhatIsUtf8StaysSo) {
    crash::Report report;
    report.violations.emplace_back();
    report.violations[0].image_file = "/tmp/caf\u00e9 \u20ac \U0001F600/violation-1.image";
    EXPECT_NE(report.json().find(report.violations[0].image_file), std::string::npos)
        << report.json();
}

TEST(Oracle, BytesAsALine) {
    const char bytes[] = {'a', '\n', '\\', '\x7F', '\xFF', ' '};
    EXPECT_EQ(crash::line_of(std::as_bytes(std::span(bytes))), "a\\x0a\\x5c\\x7f\\xff ");
}

}  // namespace
}  // namespace kit_test
