// What the crash tests of the Raft log store share: its model, and seeded batches that change it.
#pragma once

#include <cstdlib>
#include <deque>
#include <map>
#include <random>
#include <stdexcept>

#include "cinnabar/raft.hpp"

namespace cinnabar::raft_crash {

// Failures are exceptions, because they also arise in callbacks and in other processes.
template <class T>
T must(Result<T> result) {
    if (!result) throw std::runtime_error(result.error().message);
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

inline void require(bool holds, const std::string& message) {
    if (!holds) throw std::runtime_error(message);
}

// Returns CINNABAR_SEED or a fixed number, and prints it.
uint64_t printed_seed();

// A temporary folder, in memory if possible, because real syncs would only slow the searches down.
class MemoryFolder {
  public:
    MemoryFolder();
    MemoryFolder(const MemoryFolder&) = delete;
    ~MemoryFolder();

    std::filesystem::path path() const { return path_; }

  private:
    std::string path_;
};

struct Model {
    struct Group {
        uint64_t first_index = 1;
        uint64_t compacted_term = 0;
        std::deque<RaftEntry> entries;
        std::map<std::string, std::string> values;

        uint64_t last_index() const { return first_index + entries.size() - 1; }
        uint64_t bytes() const;  // It is a little more than the group's live bytes.
    };

    // Reads every entry and value through the public interface.
    static Model of(const RaftLog& store);

    // The change must be one that the store accepts.
    void apply(const RaftChange& change);
    // One line, which differs for different states. Payloads appear as hashes.
    std::string digest() const;

    std::string member;
    std::map<uint64_t, Group> groups;
};

// Changes that own their bytes, and the state that they lead to.
class ModelBatch {
  public:
    explicit ModelBatch(Model before) : after_(std::move(before)) {}
    ModelBatch(ModelBatch&&) = default;

    void add(RaftChange change);
    const std::vector<RaftChange>& changes() const { return changes_; }
    const Model& after() const { return after_; }

  private:
    Model after_;
    std::deque<std::string> data_;
    std::vector<RaftChange> changes_;
};

// Two groups are busy, one is mostly idle and so gets relocated, and one is often removed. Some
// batches have several records, and some entries are longer than a segment.
class Workload {
  public:
    // The largest group is compacted whenever the groups have more than `live_bytes_max`.
    Workload(uint64_t seed, uint64_t segment_bytes, uint64_t live_bytes_max)
        : random_(seed), segment_bytes_(segment_bytes), live_bytes_max_(live_bytes_max) {}

    ModelBatch next(const Model& model);
    // A batch that must succeed in a full pool: it compacts the largest group that has entries.
    // The idle group keeps a few.
    ModelBatch compaction(const Model& model);

  private:
    uint64_t between(uint64_t least, uint64_t most) {
        return least + random_() % (most - least + 1);
    }
    std::string data(uint64_t bytes_min, uint64_t bytes_max);
    void change(ModelBatch& batch, uint64_t group);
    void append(ModelBatch& batch, uint64_t group, const std::string& bytes);

    std::mt19937_64 random_;
    const uint64_t segment_bytes_;
    const uint64_t live_bytes_max_;
};

// Compacts all groups, votes and appends, which must succeed in any pool. Returns the new state.
Model write_further(RaftLog& store, Model model);

}  // namespace cinnabar::raft_crash
