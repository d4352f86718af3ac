#include "crashkit/mapped/mapped_judge.hpp"

namespace cinnabar::crash {

void MappedJudge::move_to(uint64_t printed) {
    verdicts_.clear();
    if (!subject_.show_output) return;
    if (const auto shown = subject_.show_output(printed); !shown) fail(shown.error());
}

// A wrong digest may come from what earlier images have left in the worker, so a new one confirms
// it.
MappedJudge::Judgement MappedJudge::judge(bool check, bool tell_written) {
    if (error_) return {};
    const Outcome outcome = subject_.workers.recover(check, tell_written);
    Judgement judgement = judgement_of(outcome);
    judgement.is_written = tell_written && outcome.written;
    if (!outcome.recovered || judgement.what.empty()) return judgement;
    return judgement_of(subject_.workers.confirm(outcome.text));
}

MappedJudge::Judgement MappedJudge::judgement_of(const Outcome& outcome) {
    if (outcome.unavailable) {
        fail({Errc::io, outcome.text, {}, {}});
        return {};
    }
    if (!outcome.recovered) {
        hangs_ += outcome.kind == ViolationKind::hung ? 1 : 0;
        return {{outcome.kind, outcome.text}};
    }
    auto known = verdicts_.find(outcome.text);
    if (known == verdicts_.end())
        known =
            verdicts_
                .emplace(outcome.text, ask_oracle(subject_.check, outcome.text, subject_.history))
                .first;
    return {known->second, outcome.text};
}

}  // namespace cinnabar::crash
