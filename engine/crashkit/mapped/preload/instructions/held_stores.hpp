// The traced stores since the last call of libpmem, while it is still open whether the program ever
// flushes by an instruction of its own.
#pragma once

#include <algorithm>

#include "crashkit/mapped/record/recorder.hpp"

namespace cinnabar::crash::preload {

class HeldStores {
  public:
    struct Store {
        std::string file;
        uint64_t offset = 0;
        std::vector<std::byte> before;
        std::vector<std::byte> after;
        Recorder::Kind kind = {};
        const std::string* place = nullptr;
    };

    bool empty() const { return stores_.empty(); }
    void add(Store store) { stores_.push_back(std::move(store)); }
    // The recorder will find them by comparing. It must be called whenever a store may have been
    // missed.
    void clear() { stores_.clear(); }

    // Records whatever preceded the held stores to the file, and then these in their order. Returns
    // false if anything did. Such a line is old or new as a whole, which any order would allow.
    bool record(Recorder& recorder, const std::string& file, const std::string& place) {
        sim::SparseBytes image(recorder.view());
        std::erase_if(stores_, [&](const Store& one) {
            return one.file != file || one.offset + one.before.size() > image.size();
        });
        for (size_t index = stores_.size(); index-- > 0;)
            image.write(stores_[index].offset, stores_[index].before);
        const bool has_missed = recorder.compare_with(image.bytes(), place, Recorder::Kind::word);
        for (const Store& one : std::exchange(stores_, {}))
            recorder.instruction_stored(one.offset, one.after, one.kind, *one.place);
        return !has_missed;
    }

  private:
    std::vector<Store> stores_;
};

}  // namespace cinnabar::crash::preload
