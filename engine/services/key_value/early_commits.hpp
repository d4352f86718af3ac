// The commits of a store that have released their locks, and may not be durable yet. Two that
// change the same key have their LSNs in the order of those changes. One thread at a time uses it.
#pragma once

#include <map>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "cinnabar/logged_state.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar::services {

class EarlyCommits {
  public:
    using Records = std::shared_ptr<const std::vector<Fields>>;
    struct Change {
        const Fields* record;
        Lsn commit;
    };
    // The last change of each key. The key is a view into that record.
    using Changes = std::map<std::string_view, Change>;

    // It moves from the records. After an exception, only the destructor may be called.
    void add(Lsn commit, std::span<Fields> records);
    void remove_oldest();

    const std::map<Lsn, Records>& commits() const { return commits_; }
    const Changes& changes() const { return changes_; }
    // Returns the last commit that has changed one of these keys, or LSN 0.
    Lsn last_in(const LockView& keys) const;

  private:
    std::map<Lsn, Records> commits_;
    Changes changes_;
};

}  // namespace cinnabar::services
