// One node record of each kind, as tests/golden/node-records-1.txt has it. A line there is a name,
// the frame's kind and the payload.
#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <iomanip>
#include <sstream>

#include "node/log/records.hpp"
#include "test_program.hpp"

namespace cinnabar::node {
namespace {

TEST(GoldenRecords, EachKindHasItsReleasedBytes) {
    std::ostringstream lines;
    const auto add = [&](const char* name, uint16_t kind, const auto& record, const auto& read) {
        const std::vector<std::byte> bytes = encode(record);
        const auto again = read(bytes);
        EXPECT_TRUE(again && encode(*again) == bytes) << name;
        lines << name << ' ' << std::dec << kind << ' ' << std::hex << std::setfill('0');
        for (const std::byte byte : bytes) lines << std::setw(2) << static_cast<int>(byte);
        lines << '\n';
    };
    const auto add_step = [&](const char* name, const commit::Record& record) {
        const uint16_t kind = kind_of(record);
        add(name, kind, record, [&](Bytes bytes) { return decode(kind, bytes); });
    };
    const NodeLife one{{0x11}, 0x12}, other{{0x21}, 0x22};
    const Tid tid{{{0x010203040506}, 0x0708090A}, 0x0B0C0D0E0F10};
    commit::Report report{.node = other, .serial = 3, .vote = Vote::recoverable, .told = true};
    report.heard.emplace_back().node = one;
    for (const uint32_t call : {1u, 2u, 5u}) report.heard.back().calls.insert(call);
    report.made.emplace_back().node = tid.birth;
    report.made.back().calls.insert(4);

    add_step("prepared", commit::Prepared{tid, one, report, {{6}, {7}}});
    add_step("committed", commit::Decided{tid, Outcome::committed, {{one, true}, {other, false}}});
    add_step("aborted", commit::Decided{tid, Outcome::aborted, {}});
    add_step("forgotten", commit::Forgotten{tid});
    add_step("resolved", commit::Resolved{tid, one, other, Outcome::aborted});
    add_step("written_off", commit::WrittenOff{tid});
    add_step("withdrawn", commit::Withdrawn{tid});
    add("user", kBreadcrumb, Lasting{tid, BreadcrumbKind::user, "by", "name"}, decode_lasting);
    add("file", kBreadcrumb, Lasting{tid, BreadcrumbKind::temporary_file, "", "/f"},
        decode_lasting);
    add("address", kAddress, Address{{9}, "unix:9"}, decode_address);
    add("dropped", kDropped, Dropped{{0x1240}}, decode_dropped);
    add("reason", kReason, GivenReason{tid, "ticket 7"}, decode_reason);
    add("registration", kRegistration, Registration{1, 2, 3, 4, 5}, decode_registration);

    if (const char* const keep = std::getenv("CINNABAR_KEEP_GOLDEN"))
        std::ofstream(keep) << lines.str();
    std::ostringstream golden;
    golden << std::ifstream(in_source_tree("tests/golden/node-records-1.txt")).rdbuf();
    EXPECT_EQ(lines.str(), golden.str());
}

}  // namespace
}  // namespace cinnabar::node
