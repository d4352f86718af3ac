// A service that keeps its state outside of the log and overwrites it in place, as one with a file
// or a structure on persistent memory does. The log gets what stood there before.
#pragma once

#include <cstring>
#include <functional>
#include <map>
#include <ranges>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar::node_test {

class InPlace : public Service {
  public:
    using Cells = std::map<uint32_t, int32_t>;
    struct Before {
        uint32_t cell = 0;
        int32_t value = 0;
    };
    // What a replay has found, newest first: back to what the last transaction has left that did
    // not abort.
    static void take_back(Cells& cells, const std::vector<std::pair<Before, Outcome>>& found) {
        std::set<uint32_t> stands;
        for (const auto& [before, outcome] : std::views::reverse(found)) {
            if (outcome != Outcome::aborted) stands.insert(before.cell);
            if (!stands.contains(before.cell)) cells[before.cell] = before.value;
        }
    }

    // The cells are the state that outlives the process.
    InPlace(std::string name, Cells& cells)
        : Service(std::move(name), ServiceClass::two_phase, Keeps::records), cells_(cells) {}

    // Durable is the old value before it is gone.
    Result<void> set(const Tid& tid, uint32_t cell, int32_t value) {
        auto work = enter(tid);
        if (!work) return fail(std::move(work.error()));
        const Before before{cell, cells_[cell]};
        const auto lsn = work->append(std::as_bytes(std::span(&before, 1)));
        if (!lsn) return fail(lsn.error());
        if (auto done = work->force(); !done) return done;
        cells_[cell] = value;
        return {};
    }

    Work work(const Tid& tid) { return std::move(*enter(tid)); }

    // What has committed stands in the cells.
    Result<void> write_checkpoint(const Tid& open) { return checkpoint({}, {&open, 1}); }

  protected:
    Result<void> recover(Replay& replay) override {
        std::vector<std::pair<Before, Outcome>> found;
        for (;;) {
            const auto written = replay.next();
            if (!written) return fail(written.error());
            if (!*written) break;
            found.emplace_back(before_in(**written), (*written)->outcome);
        }
        take_back(cells_, found);
        return {};
    }

    void end(const Tid& tid, Ending how) override {
        if (how != Ending::aborted) return;
        const auto undone = read_back(tid, [this](const Written& written) {
            const Before before = before_in(written);
            cells_[before.cell] = before.value;
        });
        if (!undone) throw std::runtime_error(undone.error().message);
    }

  private:
    static Before before_in(const Written& written) {
        Before before;
        std::memcpy(&before, written.payload.data(), sizeof before);
        return before;
    }

    Cells& cells_;
};

}  // namespace cinnabar::node_test
