#include "verify/raft/model.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <iostream>

namespace cinnabar::raft_crash {

namespace {

constexpr std::array<std::string_view, 3> kKeys = {"term", "vote", "snapshot"};
constexpr uint64_t kIdleGroup = 0, kBusyGroup = 1, kRemovedGroup = UINT64_MAX;
constexpr uint64_t kItemBytes = 128;

std::string hash_text(const std::string& bytes) {
    return std::to_string(std::hash<std::string>()(bytes) % 1'000'000'007);
}

Model::Group group_in(const Model& model, uint64_t id) {
    const auto found = model.groups.find(id);
    return found == model.groups.end() ? Model::Group() : found->second;
}

}  // namespace

uint64_t printed_seed() {
    const char* given = std::getenv("CINNABAR_SEED");
    const uint64_t seed = given != nullptr ? std::strtoull(given, nullptr, 10) : 20260101;
    std::cout << "CINNABAR_SEED=" << seed << std::endl;
    return seed;
}

MemoryFolder::MemoryFolder()
    : path_(
          (::access("/dev/shm", W_OK) == 0 ? "/dev/shm" : std::filesystem::temp_directory_path()) /
          "cinnabar-test.XXXXXX") {
    require(::mkdtemp(path_.data()) != nullptr, "cannot create " + path_);
}

MemoryFolder::~MemoryFolder() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
}

// --- The model ----------------------------------------------------------------------------------

uint64_t Model::Group::bytes() const {
    uint64_t sum = kItemBytes;
    for (const RaftEntry& entry : entries) sum += kItemBytes + entry.data.size();
    for (const auto& value : values) sum += kItemBytes + value.second.size();
    return sum;
}

Model Model::of(const RaftLog& store) {
    Model model{store.member(), {}};
    for (const RaftGroup& found : must(store.groups())) {
        Group& group = model.groups[found.group];
        group.first_index = found.first_index;
        group.compacted_term = must(store.term(found.group, found.first_index - 1));
        for (RaftEntry& entry :
             must(store.entries(found.group, found.first_index, found.last_index + 1))) {
            require(entry.term == must(store.term(found.group, entry.index)),
                    "the index has another term than the entry");
            group.entries.push_back(std::move(entry));
        }
        for (const std::string_view key : kKeys)
            if (auto value = must(store.get(found.group, key)))
                group.values.emplace(key, std::move(*value));
    }
    return model;
}

void Model::apply(const RaftChange& change) {
    Group& group = groups[change.group];
    switch (change.kind) {
        case RaftChange::Kind::append:
            group.entries.resize(change.index - group.first_index);
            group.entries.push_back(
                {change.index, change.term, change.type, std::string(change.data)});
            break;
        case RaftChange::Kind::truncate_from:
            group.entries.resize(change.index - group.first_index);
            break;
        case RaftChange::Kind::compact_to:
            for (; group.first_index <= change.index; ++group.first_index) {
                group.compacted_term = group.entries.front().term;
                group.entries.pop_front();
            }
            break;
        case RaftChange::Kind::reset:
            group.entries.clear();
            group.first_index = change.index + 1;
            group.compacted_term = change.term;
            break;
        case RaftChange::Kind::remove_group: groups.erase(change.group); break;
        case RaftChange::Kind::put: group.values[std::string(change.key)] = change.data; break;
    }
}

std::string Model::digest() const {
    std::string text = "member '" + member + "'";
    for (const auto& [id, group] : groups) {
        std::string content = std::to_string(group.compacted_term);
        for (const RaftEntry& entry : group.entries)
            for (const uint64_t number : {entry.index, entry.term, uint64_t{entry.type},
                                          uint64_t{std::hash<std::string>()(entry.data)}})
                content += " " + std::to_string(number);
        text += "; group " + std::to_string(id) + ": " + std::to_string(group.first_index) +
                " to " + std::to_string(group.last_index()) + " #" + hash_text(content);
        for (const auto& [key, value] : group.values)
            text.append(" ").append(key).append(" #").append(hash_text(value));
    }
    return text;
}

void ModelBatch::add(RaftChange change) {
    change.data = data_.emplace_back(change.data);
    changes_.push_back(change);
    after_.apply(change);
}

// --- The workload -------------------------------------------------------------------------------

std::string Workload::data(uint64_t bytes_min, uint64_t bytes_max) {
    std::string bytes(between(bytes_min, bytes_max), 0);
    std::ranges::generate(bytes, [this] { return static_cast<char>(random_()); });
    return bytes;
}

void Workload::append(ModelBatch& batch, uint64_t group, const std::string& bytes) {
    batch.add(RaftChange::append(group, group_in(batch.after(), group).last_index() + 1,
                                 between(1, 300), bytes, static_cast<uint8_t>(random_())));
}

void Workload::change(ModelBatch& batch, uint64_t group) {
    const Model::Group before = group_in(batch.after(), group);
    const uint64_t first = before.first_index, last = before.last_index();
    const uint64_t choice = between(0, 19);
    if (choice < 3) {
        batch.add(RaftChange::put(group, kKeys.at(choice), data(0, 40)));
    } else if (choice == 3) {
        batch.add(RaftChange::reset(group, between(0, last + 1000), between(1, 300)));
    } else if (choice < 8 && group == kRemovedGroup) {
        batch.add(RaftChange::remove_group(group));
    } else if (choice > 10 || before.entries.empty()) {
        append(batch, group, data(0, segment_bytes_ / 16));
    } else if (choice == 10) {
        batch.add(RaftChange::compact_to(group, std::min(first + 1, last)));
    } else if (const uint64_t index = last - between(0, std::min<uint64_t>(last - first, 3));
               choice == 9) {
        batch.add(RaftChange::truncate_from(group, index));
    } else {
        batch.add(RaftChange::append(group, index, between(1, 300), data(0, 100)));
    }
}

ModelBatch Workload::next(const Model& model) {
    uint64_t bytes = 0;
    for (const auto& group : model.groups) bytes += group.second.bytes();
    if (bytes > live_bytes_max_) return compaction(model);

    ModelBatch batch(model);
    const uint64_t choice = between(0, 39);
    if (group_in(model, kIdleGroup).entries.size() < 3) {
        append(batch, kIdleGroup, data(0, segment_bytes_ / 16));
        batch.add(RaftChange::put(kIdleGroup, "vote", data(1, 8)));
    } else if (choice == 0) {
        change(batch, kIdleGroup);
    } else if (choice == 1) {
        append(batch, kBusyGroup, data(segment_bytes_ / 4, 5 * segment_bytes_ / 4));
    } else if (choice < 10) {
        for (uint64_t left = between(2, 5); left > 0; --left)
            append(batch, kBusyGroup + left % 2, data(segment_bytes_ / 8, segment_bytes_ / 5));
    }
    // A batch without changes is written too. It makes the earlier ones durable.
    for (uint64_t left = between(0, 3); left > 0; --left)
        change(batch, between(0, 2) == 0 ? kRemovedGroup : kBusyGroup + between(0, 1));
    return batch;
}

ModelBatch Workload::compaction(const Model& model) {
    const auto& [id, group] = *std::ranges::max_element(model.groups, {}, [](const auto& one) {
        const bool is_spared = one.first == kIdleGroup && one.second.entries.size() <= 6;
        return one.second.entries.empty() || is_spared ? 0 : one.second.bytes();
    });
    ModelBatch batch(model);
    batch.add(RaftChange::compact_to(id, between(group.first_index, group.last_index())));
    return batch;
}

Model write_further(RaftLog& store, Model model) {
    ModelBatch compaction(model);
    for (const auto& [id, group] : model.groups)
        compaction.add(RaftChange::compact_to(id, group.last_index()));
    compaction.add(RaftChange::put(kBusyGroup, "vote", "after the crash"));
    must(store.write(compaction.changes()));

    model = compaction.after();
    const RaftChange entry =
        RaftChange::append(kBusyGroup, model.groups.at(kBusyGroup).last_index() + 1, 301, "next");
    must(store.write({&entry, 1}));
    model.apply(entry);
    return model;
}

}  // namespace cinnabar::raft_crash
