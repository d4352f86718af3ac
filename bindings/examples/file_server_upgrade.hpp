// Finishes the transactions that the file server of release 0.1.0 left in its pool. A new service
// needs nothing like this. Each record is a file's name, followed by the absolute path of the
// temporary file that the commit renames to it.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <cinnabar/node.hpp>
#include <cstdio>
#include <cstdlib>
#include <mutex>

class OldTransactions final : public cinnabar::Service {
  public:
    explicit OldTransactions(std::filesystem::path folder)
        : Service("files", cinnabar::ServiceClass::two_phase, cinnabar::Keeps::records),
          folder_(std::move(folder)) {}

    bool is_in_doubt(const std::string& name) {
        std::lock_guard lock(mutex_);
        return in_doubt_.contains(name);
    }

  private:
    struct Draft {
        cinnabar::Tid tid;
        std::string path;
    };

    cinnabar::Result<void> recover(cinnabar::Replay& replay) override {
        for (;;) {
            const auto next = replay.next();
            if (!next) return cinnabar::fail(next.error());
            if (!*next) return {};
            const cinnabar::Written& written = **next;
            const std::string record(reinterpret_cast<const char*>(written.payload.data()),
                                     written.payload.size());
            const std::string name = record.substr(0, record.find('/'));
            const Draft draft{written.tid, record.substr(name.size())};
            if (written.outcome == cinnabar::Outcome::committed) publish(name, draft);
            if (written.outcome == cinnabar::Outcome::undecided) in_doubt_[name] = draft;
        }
    }

    void end(const cinnabar::Tid& tid, cinnabar::Ending how) override {
        std::lock_guard lock(mutex_);
        for (const auto& [name, draft] : in_doubt_)
            if (draft.tid == tid && how == cinnabar::Ending::committed) publish(name, draft);
        std::erase_if(in_doubt_, [&](const auto& one) { return one.second.tid == tid; });
    }

    cinnabar::Result<void> checkpoint_for_space() override {
        std::lock_guard lock(mutex_);
        std::vector<cinnabar::Tid> open;
        open.reserve(in_doubt_.size());
        for (const auto& [name, draft] : in_doubt_) open.push_back(draft.tid);
        return checkpoint({}, open);
    }

    // It may be repeated. A commit cannot be refused, so after an error the next run tries again.
    void publish(const std::string& name, const Draft& draft) const {
        const int folder = ::open(folder_.c_str(), O_RDONLY | O_CLOEXEC);
        if ((::renameat(AT_FDCWD, draft.path.c_str(), folder, name.c_str()) != 0 &&
             errno != ENOENT) ||
            ::fsync(folder) != 0) {
            std::perror(name.c_str());
            std::_Exit(1);
        }
        ::close(folder);
    }

    const std::filesystem::path folder_;
    std::mutex mutex_;
    std::map<std::string, Draft> in_doubt_;
};
