// The staging directory of one transaction, and the commit that empties it into the folder.
//
// It is .cinnabar-files/ID-TID, where ID is drawn once for each participant of a pool. It holds:
//   1, 2, ...  new files, links and empty directories; during the commit also renamed entries
//   plan       a record of state_format.hpp: the locks; kPlanMagic, and three fields for each Step
//   begun      a sign that the transaction has committed, in case the pool is lost
//   detached   a sign that the first phase is durable
//
// The first phase takes entries out of the folder, deepest first. The second renames the numbered
// entries into it, and then sets metadata. Each phase can be repeated, but the first would destroy
// the results of the second. The ordering rules are:
//   1. The staged entries and the plan are durable before the vote.
//   2. Changes in a directory are durable before it is moved, and moves out of it before it is
//      removed. A repetition could not find them afterwards.
//   3. The first phase is durable before `detached`, and that before the second phase.
//   4. The second phase is durable before the plan is removed.
//   5. The plan's removal is durable before `detached` goes, and before the locks are released.
//
// Other programs may use the folder between the vote and the commit, above all after a crash. So a
// step that destroys something has the fingerprint of what it may destroy. All steps are checked
// before the first runs, and each again when it runs.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cinnabar/locks.hpp"
#include "services/files/fingerprint.hpp"

namespace cinnabar::services {

inline constexpr std::string_view kPlanMagic = "cinnabar files 1";

struct Step {
    // The letters are stored.
    enum class Kind : char {
        remove_file = 'r',
        remove_directory = 'R',
        detach_file = 'd',
        detach_directory = 'D',
        attach = 'a',
        chmod = 'c',
        set_metadata = 'm',    // Its third field is the encoded Metadata. Release 0.2.0 refuses it.
        reset_metadata = 'M',  // The same for an original, after the fingerprint and a newline.
    };
    Kind kind;
    std::string path;     // Before the commit for the first phase, and after it for the second.
    uint64_t number = 0;  // Of the staged entry; for chmod, the mode.
    std::optional<Metadata> metadata = {};
    // What the step removes, replaces or changes. It is stored after the number, where release
    // 0.2.0 neither writes nor reads it.
    std::optional<Fingerprint> original = {};
};

// One thread at a time. It holds no descriptor between calls.
class Staging {
  public:
    // `area` is .cinnabar-files. Both outlive this object.
    Staging(const os::OpenFile& folder, const os::OpenFile& area, std::string name)
        : folder_(folder), area_(area), name_(std::move(name)) {}

    // Opens the directory, and creates it at first use.
    os::OpenFile directory();
    // Writes the plan, and makes it and the names of the staged entries durable. The caller has
    // synced their content.
    void prepare(const std::vector<Step>& steps, const std::vector<Lock>& locks);

    bool has_plan() const;
    bool has_begun() const;
    // The locks of a prepared transaction.
    std::vector<Lock> locks() const;
    // Applies the plan durably, if there is one, and removes the directory. It may be repeated
    // after an error or a crash. It throws `already_exists` or `locked` rather than destroy what
    // another program has written since the vote, or is writing.
    void commit();
    void discard();

  private:
    std::optional<os::OpenFile> find() const;

    const os::OpenFile& folder_;
    const os::OpenFile& area_;
    const std::string name_;
    bool is_created_ = false;
};

}  // namespace cinnabar::services
