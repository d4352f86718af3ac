#include "cinnabar/raft.hpp"

#include <vector>

#include "arguments.hpp"
#include "cinnabar/log_metrics.hpp"
#include "cinnabar_raft.h"
#include "log.hpp"
#include "reports.hpp"

namespace cinnabar::c {

namespace {

struct HeldRaft final : Object {
    static constexpr Kind kKind{"raft"};
    explicit HeldRaft(RaftLog log) : value(std::move(log)) {}
    Result<void> close() override { return value.close(); }
    RaftLog value;
};

std::vector<RaftChange> raft_changes(const cnb_raft_change* changes, size_t count) {
    const auto stated = list_of(changes, count, "changes");
    std::vector<RaftChange> batch;
    batch.reserve(count);
    for (const cnb_raft_change& one : stated) {
        if (one.type > UINT8_MAX) refuse_argument("type", "is above 255");
        batch.push_back({choice_of(one.kind, RaftChange::Kind::put, "kind"),
                         static_cast<uint8_t>(one.type), one.group, one.index, one.term,
                         view_from(one.key.data, one.key.length, "key"),
                         view_from(one.data.data, one.data.length, "data")});
    }
    return batch;
}

cnb_raft_group raft_group(const RaftGroup& group) {
    return {group.group, group.first_index, group.last_index, group.last_term, group.live_bytes};
}

}  // namespace

extern "C" {

int32_t cnb_raft_open(const char* path, const cnb_raft_options* options, cnb_raft** raft) {
    return guarded([&] {
        cnb_raft*& place = place_for(raft);
        const cnb_raft_options& stated = options_of(options);
        RaftOptions open;
        take(open.member, stated.member);
        open.accept_copy = stated.accept_copy != 0;
        open.must_exist = stated.must_exist != 0;
        if (stated.create != nullptr) open.create = create_options_of(stated.create);
        open.open = open_options_of(stated.open, InCallback::a_call);
        make_handle<HeldRaft>(place, nullptr, must(RaftLog::open(given(path, "path"), open)));
    });
}

int32_t cnb_raft_write(cnb_raft* raft, const cnb_raft_change* changes, size_t count) {
    return guarded([&] { must(Pin<HeldRaft>(raft)->value.write(raft_changes(changes, count))); });
}

int32_t cnb_raft_write_async(cnb_raft* raft, const cnb_raft_change* changes, size_t count,
                             cnb_completion done, void* context) {
    return guarded([&] {
        const Pin<HeldRaft> held(raft);
        given(done, "done");
        must(held->value.write_async(raft_changes(changes, count), [=](Result<void> durable) {
            const InCallback inside(InCallback::a_node);
            done(context, guarded([&] { must(std::move(durable)); }));
        }));
    });
}

int32_t cnb_raft_get_group(cnb_raft* raft, uint64_t group, cnb_raft_group* state) {
    return guarded([&] { give(state, raft_group(must(Pin<HeldRaft>(raft)->value.group(group)))); });
}

int32_t cnb_raft_groups(cnb_raft* raft, cnb_raft_group** groups, size_t* count) {
    return guarded([&] {
        const std::vector<RaftGroup> all = must(Pin<HeldRaft>(raft)->value.groups());
        give(count, all.size());
        if (groups == nullptr) return;
        *groups = allocate_list<cnb_raft_group>(all.size(), 0);
        std::ranges::transform(all, *groups, raft_group);
    });
}

int32_t cnb_raft_term(cnb_raft* raft, uint64_t group, uint64_t index, uint64_t* term) {
    return guarded([&] { give(term, must(Pin<HeldRaft>(raft)->value.term(group, index))); });
}

int32_t cnb_raft_entries(cnb_raft* raft, uint64_t group, uint64_t begin, uint64_t end,
                         uint64_t bytes_max, cnb_raft_entry** entries, size_t* count) {
    return guarded([&] {
        const std::vector<RaftEntry> all =
            must(Pin<HeldRaft>(raft)->value.entries(group, begin, end, bytes_max));
        give(count, all.size());
        if (entries == nullptr) return;
        size_t bytes = 0;
        for (const RaftEntry& one : all) bytes += one.data.size();
        cnb_raft_entry* next = *entries = allocate_list<cnb_raft_entry>(all.size(), bytes);
        char* data = reinterpret_cast<char*>(next + all.size());
        for (const RaftEntry& one : all) {
            *next++ = {one.index, one.term, one.type, {data, one.data.size()}};
            data = std::ranges::copy(one.data, data).out;
        }
    });
}

int32_t cnb_raft_get(cnb_raft* raft, uint64_t group, const void* key, size_t key_length,
                     char** value, size_t* length) {
    return guarded([&] {
        const std::optional<std::string> found =
            must(Pin<HeldRaft>(raft)->value.get(group, view_from(key, key_length, "key")));
        if (!found)
            refuse(CNB_E_NOT_FOUND, "the key has no value in Raft group " + std::to_string(group));
        give_copy(value, *found);
        give(length, found->size());
    });
}

int32_t cnb_raft_info(cnb_raft* raft, char** json) {
    return guarded([&] { give_copy(json, json_of(Pin<HeldRaft>(raft)->value.log())); });
}

int32_t cnb_raft_metrics(cnb_raft* raft, char** text) {
    return guarded([&] { give_copy(text, metrics_text(Pin<HeldRaft>(raft)->value)); });
}

}  // extern "C"

}  // namespace cinnabar::c
