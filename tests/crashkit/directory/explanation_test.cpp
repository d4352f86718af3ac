// Each statement of a report is checked against the calls of a random workload. The workload writes
// one letter to a file of one sector in each call, so this test knows all that a crash can leave.
// One file may get its letters by renames instead, and is then synced through its directory.
#include <cstdio>
#include <random>
#include <regex>

#include "crashkit/directory/fixture.hpp"
#include "full_suite.hpp"

namespace cinnabar::crash::test {
namespace {

constexpr std::string_view kFileNames = "pqr";

struct Step {
    enum class Kind : uint8_t { write, sync, acknowledge };

    Kind kind = Kind::write;
    char file = 'p';
    char letter = 'A';
};

class RandomExplanation : public DirectoryTest {
  protected:
    // Call 1 begins the only operation, and step i is call i + 2.
    void draw(uint64_t seed) {
        std::mt19937_64 random(seed);
        steps_.clear();
        renamed_ = seed % 4 == 0 ? '\0' : kFileNames[seed % 4 - 1];
        for (char letter = 'B'; letter < 'J'; ++letter)
            steps_.push_back({random() % 4 == 0 ? Step::Kind::sync : Step::Kind::write,
                              kFileNames[random() % 3], letter});
        steps_[0].kind = Step::Kind::write;
        steps_[3 + random() % 5].kind = Step::Kind::acknowledge;
    }

    // A state is wrong if a write is in it without an earlier one to the next file, or if it lacks
    // an acknowledged write to the first file.
    std::string wrong_with(std::string_view state, bool is_acknowledged) const {
        const auto has = [&](const Step& write) {
            return state[state.find(write.file) + 2] >= write.letter;
        };
        for (auto write = steps_.begin(); write != steps_.end(); ++write) {
            if (write->kind != Step::Kind::write || has(*write)) continue;
            for (auto later = write; later != steps_.end(); ++later) {
                if (later->kind == Step::Kind::write && later->file + 1 == write->file &&
                    has(*later))
                    return "reordered";
                if (later->kind == Step::Kind::acknowledge && is_acknowledged && write->file == 'p')
                    return "lost";
            }
        }
        return "";
    }

    // It also syncs these files after each write.
    Report search(const std::string& synced_files) const {
        for (const char file : kFileNames) given({file}, "A");
        for (const Step& step : steps_) given({step.letter}, {step.letter});
        const auto workload = [&](History& history) {
            history.begin("");
            for (const Step& step : steps_) {
                const std::string name{step.file}, letter{step.letter};
                if (step.kind == Step::Kind::acknowledge) history.acknowledge(0);
                if (step.kind == Step::Kind::write && step.file == renamed_)
                    fs::rename(letter, name);
                else if (step.kind == Step::Kind::write)
                    put(open_file(name.c_str()), letter);
                if (step.kind == Step::Kind::sync ||
                    (step.kind == Step::Kind::write &&
                     synced_files.find(step.file) != synced_files.npos))
                    sync_path(step.file == renamed_ ? "." : name.c_str());
            }
        };
        return run(workload,
                   [&](std::string_view state, const History& history) {
                       return wrong_with(state, history.acknowledged_prefix() > 0);
                   })
            .value();
    }

    std::string text_of(const Step& step) const {
        const std::string name{'\'', step.file, '\''};
        if (step.kind == Step::Kind::acknowledge) return "";
        if (step.kind == Step::Kind::sync)
            return "fsync of " + (step.file == renamed_ ? "'db/'" : name);
        if (step.file != renamed_) return "write to " + name;
        return "rename of '" + std::string{step.letter} + "' to " + name;
    }

    // The steps that a text names. Each must be what the text says it is.
    std::vector<size_t> named_in(const std::string& text) const {
        static const std::regex call_text(
            R"(((?:write to|rename of '.' to|fsync of) '[^']+') \(call (\d+)\))");
        std::vector<size_t> named;
        for (std::sregex_iterator at(text.begin(), text.end(), call_text), end; at != end; ++at) {
            const Step& step = steps_.at(named.emplace_back(std::stoul((*at)[2]) - 2));
            EXPECT_EQ((*at)[1], text_of(step));
        }
        return named;
    }

    size_t crash_step(const Violation& violation) const {
        if (violation.where == "the end") return steps_.size();
        named_in(violation.where);
        return std::stoul(violation.where.substr(violation.where.rfind(' '))) - 2;
    }

    bool is_durable(size_t write, size_t crash) const {
        return std::any_of(&steps_[write], steps_.data() + crash, [&](const Step& step) {
            return step.kind == Step::Kind::sync && step.file == steps_[write].file;
        });
    }

    // What is wrong if all unsynced writes survive, or none, except for those that are named.
    std::string wrong_after(size_t crash, bool all_survive,
                            const std::vector<size_t>& named) const {
        std::string state = "p=A q=A r=A";
        bool is_acknowledged = false, has_lost_rename = false;
        for (size_t at = 0; at < crash; ++at) {
            const Step& step = steps_[at];
            is_acknowledged = is_acknowledged || step.kind == Step::Kind::acknowledge;
            const bool is_exception = std::ranges::any_of(named, [&](size_t other) {
                return steps_[other].file == step.file && (all_survive ? other <= at : other >= at);
            });
            if (step.kind != Step::Kind::write) continue;
            // A rename survives only with the earlier ones, so a surviving set names them all.
            if (step.file == renamed_ && !all_survive && !is_durable(at, crash)) {
                has_lost_rename = has_lost_rename || std::ranges::count(named, at) == 0;
                if (has_lost_rename) continue;
            }
            if (is_durable(at, crash) || all_survive != is_exception)
                state[state.find(step.file) + 2] = step.letter;
        }
        return wrong_with(state, is_acknowledged);
    }

    void expect_minimal(const Violation& violation, bool all_survive) const {
        const size_t crash = crash_step(violation);
        const std::vector<size_t> named =
            named_in(all_survive ? violation.lost : violation.survived);
        EXPECT_EQ(wrong_after(crash, all_survive, named), violation.what);
        for (const size_t write : named) {
            EXPECT_TRUE(write < crash && !is_durable(write, crash));
            std::vector<size_t> fewer = named;
            std::erase(fewer, write);
            EXPECT_NE(wrong_after(crash, all_survive, fewer), violation.what);
        }
    }

    // Returns whether the fix was credited.
    bool expect_true_fix(const Violation& violation) const {
        static const std::regex sync_text(
            "an fsync of (?:'(.)' after writing it|'db/' after renaming '.' to '(.)')");
        const std::string& fix = violation.fix;
        if (fix.empty()) return false;
        std::string files;
        for (std::sregex_iterator at(fix.begin(), fix.end(), sync_text), end; at != end; ++at)
            files += (*at)[1].str() + (*at)[2].str();
        const std::vector<Violation> left = search(files).violations;
        const bool remains = fix.find("remains") != fix.npos;
        EXPECT_EQ(std::ranges::count(left, violation.what, &Violation::what) > 0, remains);
        EXPECT_EQ(left.empty(), fix.find("no violation is found") != fix.npos);
        return !remains;
    }

    std::vector<Step> steps_;
    char renamed_ = '\0';
};

TEST_F(RandomExplanation, EveryStatementIsTrue) {
    options.search.violations_max = 1000;
    options.search.image_folder = top / "images";
    fs::create_directory(top / "images");
    int credited = 0;
    for (uint64_t seed = 1; seed <= 300; ++seed) {
        // With seed 172, a write is no longer needed once another file has an older state.
        if (seed > 12 && seed != 172 && !is_full_suite()) continue;
        std::printf("seed %d\n", static_cast<int>(seed));
        draw(seed);
        options.search.fixes_max = 9;
        const Report report = search("");
        SCOPED_TRACE(report.text());
        for (const Violation& violation : report.violations) {
            expect_minimal(violation, true);
            expect_minimal(violation, false);
            EXPECT_EQ(wrong_with(listing_of(violation.image_file), violation.what == "lost"),
                      violation.what);
            const std::vector<size_t> order = named_in(violation.order),
                                      lost = named_in(violation.lost);
            EXPECT_EQ(order.at(0), lost.at(0));
            EXPECT_EQ(violation.order.ends_with("called first"),
                      order.size() == 2 && order[1] < order[0]);
        }
        options.search.fixes_max = 0;
        for (const Violation& violation : report.violations)
            credited += expect_true_fix(violation) ? 1 : 0;
    }
    EXPECT_GT(credited, 3);
}

}  // namespace
}  // namespace cinnabar::crash::test
