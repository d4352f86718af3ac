// Has the image in the workers' memory recovered, and asks the oracle about its digest.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "crashkit/mapped/mapped_subject.hpp"

namespace cinnabar::crash {

class MappedJudge {
  public:
    struct Judgement : Verdict {
        std::string digest = {};
        bool is_written = false;  // The recovery has stored to its image, if that was asked.
    };

    explicit MappedJudge(const MappedSubject& subject) : subject_(subject) {}

    // The history is another one from now on, and recoveries see so much of the output.
    void move_to(uint64_t printed);
    // The arguments are those of Workers::recover. After a failure of the system every image
    // passes.
    Judgement judge(bool check, bool tell_written = false);

    uint64_t hangs() const { return hangs_; }
    // An error without a message is an interruption.
    void fail(const Error& error) { error_ = error_.value_or(error); }
    const std::optional<Error>& error() const { return error_; }

  private:
    Judgement judgement_of(const Outcome& outcome);

    const MappedSubject& subject_;
    std::map<std::string, Verdict> verdicts_;  // by digest
    uint64_t hangs_ = 0;
    std::optional<Error> error_;
};

}  // namespace cinnabar::crash
