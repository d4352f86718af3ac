#include "crashkit/directory/model/directory_state.hpp"

#include <algorithm>
#include <array>
#include <functional>

namespace cinnabar::crash::directory {

namespace {

uint64_t combined(uint64_t hash, uint64_t value) {
    const std::array both{hash, value};
    return std::hash<std::string_view>()({reinterpret_cast<const char*>(&both), sizeof both});
}

}  // namespace

NodeId DirectoryState::initial_node_at(const Name& name) const {
    const auto& entries = recording_->nodes[name.first].entries;
    const auto found = entries.find(name.second);
    return found == entries.end() ? 0 : found->second;
}

NodeId DirectoryState::node_at(const Name& name) const {
    const auto found = names_.find(name);
    return found == names_.end() ? initial_node_at(name) : found->second;
}

std::map<std::string, NodeId> DirectoryState::entries_of(NodeId directory) const {
    std::map<std::string, NodeId> entries = recording_->nodes[directory].entries;
    for (auto at = names_.lower_bound({directory, ""});
         at != names_.end() && at->first.first == directory; ++at)
        entries[at->first.second] = at->second;
    std::erase_if(entries, [](const auto& entry) { return entry.second == 0; });
    return entries;
}

std::shared_ptr<const FileState> DirectoryState::file(NodeId node) const {
    if (const auto found = files_.find(node); found != files_.end()) return found->second;
    const uint64_t size = recording_->nodes[node].size;
    return std::make_shared<FileState>(FileState{size, recording_->store.count_for(size), {}, 0});
}

Sectors DirectoryState::sectors_of(NodeId node, SectorRange range) const {
    const auto state = file(node);
    const SectorRange kept{range.first, std::min(range.end, state->kept)};
    return overlaid(sectors_in(recording_->nodes[node].sectors, kept),
                    sectors_in(state->written, range));
}

Attributes DirectoryState::attributes_of(NodeId node) const {
    const auto applied = std::span(recording_->attribute_changes).first(attribute_changes_);
    const auto last =
        std::ranges::find(applied.rbegin(), applied.rend(), node, &AttributeChange::node);
    const bool is_changed = last != applied.rend();
    Attributes attributes = is_changed ? last->attributes : recording_->nodes[node].attributes;
    const auto named = last_namings_.find(node);
    const auto written = named == last_namings_.end() ? file(node)->last_call : named->second;
    if (written && (!is_changed || last->call < *written))
        attributes.modified = recording_->calls[*written].modified;
    return attributes;
}

void DirectoryState::apply_attributes(Time time) {
    const auto& changes = recording_->attribute_changes;
    while (attribute_changes_ < changes.size() && time_of(changes[attribute_changes_].call) < time)
        ++attribute_changes_;
}

void DirectoryState::apply(std::span<const Change* const> changes) {
    std::map<NodeId, std::vector<const Change*>> of_files;
    for (const Change* change : changes) {
        if (change->kind != Change::Kind::naming) {
            of_files[change->node].push_back(change);
            continue;
        }
        for (const auto& [name, node] : recording_->naming(*change).names) {
            last_namings_[name.first] = std::max(last_namings_[name.first], change->call);
            if (node == initial_node_at(name))
                names_.erase(name);
            else
                names_[name] = node;
        }
    }
    for (const auto& [node, of_file] : of_files) apply_to_file(node, of_file);
}

void DirectoryState::apply_to_file(NodeId node, std::span<const Change* const> changes) {
    const SectorStore& store = recording_->store;
    const auto before = file(node);
    FileState state{before->size,
                    before->kept,
                    {},
                    0,
                    std::max(before->last_call.value_or(0), changes.back()->call)};
    uint64_t cut = UINT64_MAX;
    Sectors written;
    for (const Change* change : changes) {
        if (change->kind == Change::Kind::sector) {
            written.push_back({change->position, change->content});
            continue;
        }
        if (change->kind == Change::Kind::resize) {
            const uint64_t end = store.count_for(change->position);
            std::erase_if(written, [&](const Sector& sector) { return sector.number >= end; });
            cut = std::min(cut, end);
            if (const uint64_t length = change->position % store.sector_bytes(); length != 0) {
                const auto last =
                    std::ranges::find(written.rbegin(), written.rend(), end - 1, &Sector::number);
                const ContentId content =
                    last != written.rend() ? last->content
                                           : content_in(sectors_of(node, {end - 1, cut}), end - 1);
                written.push_back({end - 1, store.truncated(content, length)});
            }
        }
        state.size = change->position;
    }
    const uint64_t end = store.count_for(state.size);
    state.kept = std::min(state.kept, cut);
    std::ranges::stable_sort(written, {}, &Sector::number);
    state.written = overlaid(sectors_in(before->written, {0, cut}), sectors_in(written, {0, end}));

    // Equal contents get equal representations, so that they get equal hashes.
    const auto initial = sectors_in(recording_->nodes[node].sectors, {0, state.kept});
    std::erase_if(state.written, [&](const Sector& sector) {
        return sector.content == content_in(initial, sector.number);
    });
    if (state.size == recording_->nodes[node].size && state.kept == end && state.written.empty()) {
        files_.erase(node);
        return;
    }
    state.hash = combined(state.size, state.kept);
    for (const Sector& sector : state.written)
        state.hash = combined(state.hash + sector.content, sector.number);
    files_[node] = std::make_shared<FileState>(std::move(state));
}

// A new node is identified by its content, and an initial one by its number.
uint64_t DirectoryState::hash_of_node(NodeId node) const {
    if (recording_->is_initial(node)) return node;
    const Node& facts = recording_->nodes[node];
    const uint64_t hash =
        combined(std::hash<std::string>()(facts.target),
                 uint64_t{facts.attributes.mode} << 8 | static_cast<uint8_t>(facts.kind));
    if (facts.kind == Node::Kind::directory) return combined(hash, hash_of_names(node));
    const auto found = files_.find(node);
    return found == files_.end() ? hash : combined(hash, found->second->hash);
}

uint64_t DirectoryState::hash_of_names(NodeId directory) const {
    uint64_t hash = 0;
    for (auto at = names_.lower_bound({directory, ""});
         at != names_.end() && at->first.first == directory; ++at)
        hash =
            combined(hash + std::hash<std::string>()(at->first.second), hash_of_node(at->second));
    return hash;
}

uint64_t DirectoryState::hash() const {
    uint64_t hash = attribute_changes_;
    for (auto at = names_.begin(); at != names_.end() && recording_->is_initial(at->first.first);
         at = names_.lower_bound({at->first.first + 1, ""}))
        hash = combined(hash + at->first.first, hash_of_names(at->first.first));
    for (const auto& [node, state] : files_)
        if (recording_->is_initial(node)) hash = combined(hash + node, state->hash);
    return hash;
}

DirectoryState final_state_of(const Recording& recording) {
    std::vector<const Change*> all;
    all.reserve(recording.changes.size());
    for (const Change& change : recording.changes) all.push_back(&change);
    DirectoryState state(recording);
    state.apply(all);
    state.apply_attributes(kNever);
    return state;
}

}  // namespace cinnabar::crash::directory
