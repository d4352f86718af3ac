// Scenarios as text: what was done, and below each command what came of it. Each file of
// transcripts/ is run anew and compared. CINNABAR_REWRITE=1 writes them instead, to be read as a
// change like any other.
//
// costs.txt states how many messages and forces each scenario may cost. The command `count`
// compares with it, and a transcript that disagrees is not rewritten.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "cluster.hpp"
#include "test_program.hpp"

namespace cinnabar::commit {
namespace {

namespace fs = std::filesystem;

std::string read(const fs::path& path) {
    std::ifstream file(path);
    return {std::istreambuf_iterator<char>(file), {}};
}

// "2 recoverable early": a call; deeper lines are calls that it makes in turn.
Work parse_work(const std::string& line, Plan& plan) {
    Work work{.vote = Vote::none};
    std::istringstream words(line);
    words >> work.node;
    for (std::string word; words >> word;) {
        if (word == "early") {
            work.early = EarlyVote::always;
        } else if (word == "leaf") {
            work.early = EarlyVote::leaf;
        } else if (word == "without_log") {
            plan.without_log.push_back(work.node);
        } else if (word == "aborts") {
            plan.aborts = true;
        } else if (word == "heir") {  // it is handed over to this node; the last one commits
        } else if (word == "slow") {
            plan.slow_votes = true;
        } else if (word == "registers") {
            plan.registers = true;
        } else if (word == "parallel") {
            plan.parallel = true;
        } else if (word == "joined") {  // `join 2 0`: 2 makes the first of these while it votes
        } else {
            bool known = false;
            for (const Vote vote : {Vote::read_only, Vote::volatile_state, Vote::recoverable,
                                    Vote::abort, Vote::only_locks})
                if (name_of(vote) == word) work.vote = vote, known = true;
            for (const ServiceClass role : {ServiceClass::stateless, ServiceClass::immediate,
                                            ServiceClass::standard, ServiceClass::delayed})
                if (name_of(role) == word)
                    work.role = role, work.vote = Vote::read_only, known = true;
            EXPECT_TRUE(known) << "in a plan: " << word;
        }
    }
    return work;
}

Plan parse_plan(const std::vector<std::string>& lines) {
    Plan plan;
    plan.heirs.reserve(8);  // path holds addresses
    std::vector<Work*> path;
    for (const std::string& line : lines) {
        const size_t depth = line.find_first_not_of(' ') / 2 - 1;
        const Work work = parse_work(line, plan);
        if (line.ends_with(" joined")) {
            plan.joins.push_back({.calls = {work}});
            continue;
        }
        if (depth == 0) {
            const bool is_heir = line.ends_with(" heir");
            if (is_heir)
                plan.heirs.push_back(work);
            else
                plan.work = work;
            path = {is_heir ? &plan.heirs.back() : &plan.work};
            continue;
        }
        path.resize(depth);
        path.back()->calls.reserve(8);
        path.back()->calls.push_back(work);
        path.push_back(&path.back()->calls.back());
    }
    return plan;
}

// "3 messages; forces: 1 at 1, 1 at 2"
std::string cost(const Cluster& cluster) {
    std::string forces;
    for (const auto& [node, count] : cluster.forces())
        if (count > 0)
            forces += (forces.empty() ? "" : ", ") + std::to_string(count) + " at " +
                      std::to_string(node);
    return std::to_string(cluster.messages()) +
           " messages; forces: " + (forces.empty() ? "none" : forces);
}

// Returns the second column of the scenario's row in costs.txt: "name | cost | reason".
std::string budget(const std::string& name) {
    std::istringstream lines(read(fs::path(in_source_tree("tests/commit")) / "costs.txt"));
    for (std::string line; std::getline(lines, line);) {
        if (!line.starts_with(name + " ")) continue;
        const size_t start = line.find("| ") + 2;
        return line.substr(start, line.find(" |", start) - start);
    }
    return "no row in tests/commit/costs.txt";
}

std::vector<std::string> obey(Cluster& cluster, const std::string& command,
                              const std::string& name) {
    const size_t told = cluster.story().size();
    const size_t space = command.find(' ');
    const std::string verb = command.substr(0, space);
    const std::string words = space == std::string::npos ? "" : command.substr(space + 1);
    if (verb == "run") {
        cluster.run();
    } else if (verb == "settle") {
        cluster.settle_down();
    } else if (verb == "retry" || verb == "resolve" || verb == "fill") {  // no fault that is drawn
        cluster.act(command);
    } else if (verb == "count") {
        EXPECT_EQ(cost(cluster), budget(name));
        return {cost(cluster)};
    } else if (verb == "deliver" || verb == "lose" || verb == "repeat") {
        const auto packet = cluster.find(words);
        EXPECT_TRUE(packet) << "nothing can arrive that says: " << words;
        if (packet) cluster.act(verb + " " + std::to_string(*packet));
    } else {
        const std::vector<std::string> actions = cluster.actions();
        EXPECT_NE(std::ranges::find(actions, command), actions.end())
            << command << " is none of:\n"
            << testing::PrintToString(actions);
        cluster.act(command);
    }
    EXPECT_EQ(cluster.wrong(), "");
    return {cluster.story().begin() + static_cast<ptrdiff_t>(told), cluster.story().end()};
}

std::string replay(const std::string& text, const std::string& name) {
    std::istringstream lines(text);
    std::string out, line;
    std::vector<std::string> plan;
    std::optional<Cluster> cluster;
    for (bool in_plan = false; std::getline(lines, line);) {
        if (line.starts_with("  ")) {
            if (!in_plan) continue;  // what came of it last time
            plan.push_back(line);
            out += line + "\n";
            continue;
        }
        in_plan = line == "plan";
        out += line + "\n";
        if (in_plan || line.empty() || line.starts_with("#")) continue;
        if (!cluster) {
            cluster.emplace(parse_plan(plan), Faults{9, 9, 9, 9, 9, 9, 9, 9, 9});
            cluster->tell_story(true);
        }
        for (const std::string& told : obey(*cluster, line, name)) out += "  " + told + "\n";
    }
    return out;
}

class Transcript : public testing::TestWithParam<std::string> {};

TEST_P(Transcript, IsAsBefore) {
    const fs::path path =
        fs::path(in_source_tree("tests/commit")) / "transcripts" / (GetParam() + ".txt");
    const std::string before = read(path);
    EXPECT_NE(before.find("\ncount\n"), std::string::npos) << "it does not say what it costs";
    const std::string now = replay(before, GetParam());
    if (std::getenv("CINNABAR_REWRITE") != nullptr && !HasFailure())
        std::ofstream(path) << now;
    else
        EXPECT_EQ(before, now);
}

std::vector<std::string> names() {
    std::vector<std::string> out;
    for (const auto& file :
         fs::directory_iterator(fs::path(in_source_tree("tests/commit")) / "transcripts"))
        out.push_back(file.path().stem());
    std::ranges::sort(out);
    return out;
}

INSTANTIATE_TEST_SUITE_P(Commit, Transcript, testing::ValuesIn(names()),
                         [](const auto& one) { return one.param; });

}  // namespace
}  // namespace cinnabar::commit
