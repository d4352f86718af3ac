// RecoverableMemory, its edits and its heap.
#include "cinnabar/memory.hpp"

#include <optional>

#include "arguments.hpp"
#include "participant.hpp"

namespace cinnabar::c {

namespace {

MemoryOptions memory_options_of(const cnb_memory_options& stated) {
    check_flags(stated.flags, CNB_MEMORY_CHECK_STORES);
    MemoryOptions options{.in_place = (stated.flags & CNB_MEMORY_IN_PLACE) != 0,
                          .emulate = choice_of(stated.emulate, Emulate::byte, "emulate"),
                          .lock_ranges = (stated.flags & CNB_MEMORY_NO_LOCKS) == 0,
                          .check_stores = (stated.flags & CNB_MEMORY_CHECK_STORES) != 0};
    for (const cnb_memory_region& region : list_of(stated.regions, stated.region_count, "regions"))
        options.regions.push_back({given(region.path, "path"), region.bytes});
    return options;
}

Restore restore_from(uint32_t flags) {
    check_flags(flags, CNB_EDIT_NO_RESTORE);
    return flags != 0 ? Restore::from_file : Restore::from_copy;
}

struct MemoryMember final : ServiceMember {
    explicit MemoryMember(const cnb_memory_options& options)
        : memory(given(options.name, "name"), memory_options_of(options)) {}
    Service& service() override { return memory; }

    RecoverableMemory memory;
};

struct HeldEdit final : Object {
    static constexpr Kind kKind{"edit", Threads::one_at_a_time};
    HeldEdit(const RecoverableMemory& of, MemoryEdit&& own)
        : memory(of), owned(std::move(own)), edit(*owned) {}
    // The edit of a lazy commit belongs to that call.
    explicit HeldEdit(std::pair<const RecoverableMemory*, MemoryEdit*> lent)
        : memory(*lent.first), edit(*lent.second) {}

    HeldEdit(const HeldEdit&) = delete;
    ~HeldEdit() override {
        if (owned) owned->abandon();
    }

    std::span<std::byte> range(uint32_t region, uint64_t offset, size_t length) const {
        const std::span<std::byte> all = memory.region(region);
        if (!all.empty() && offset <= all.size() && length <= all.size() - offset)
            return all.subspan(offset, length);
        edit.abandon();
        refuse(CNB_E_INVALID_ARGUMENT, "the " + std::to_string(length) + " bytes at offset " +
                                           std::to_string(offset) + " are not within region " +
                                           std::to_string(region));
    }
    RecoverableHeap heap(uint32_t region) const { return RecoverableHeap(memory.region(region)); }
    uint64_t offset_of(uint32_t region, void* block) const {
        return static_cast<uint64_t>(static_cast<std::byte*>(block) - memory.region(region).data());
    }

    const RecoverableMemory& memory;
    std::optional<MemoryEdit> owned;
    MemoryEdit& edit;
};

int32_t commit_body(decltype(&RecoverableMemory::commit_alone) commit, cnb_participant* memory,
                    uint32_t flags, int32_t (*body)(void* context, cnb_edit* edit), void* context) {
    return guarded([&] {
        const InNode<MemoryMember> held(memory);
        given(body, "body");
        const auto run = [&](MemoryEdit& edit) -> Result<void> {
            const Lent<HeldEdit, cnb_edit> lent(std::pair(&std::as_const(held->memory), &edit));
            const InCallback inside(InCallback::a_node);
            if (body(context, lent.get()) >= 0) return {};
            return fail(Errc::aborted, "the body of the transaction has failed");
        };
        must((held->memory.*commit)(held.node(), run, restore_from(flags)));
    });
}

}  // namespace

extern "C" {

int32_t cnb_memory_open(const cnb_memory_options* options, cnb_participant** memory) {
    return guarded([&] {
        cnb_participant*& place = place_for(memory);
        make_handle<HeldParticipant>(place, nullptr,
                                     std::make_shared<MemoryMember>(options_of(options)));
    });
}

int32_t cnb_memory_get_region(cnb_participant* memory, uint32_t region, void** data,
                              size_t* length) {
    return guarded([&] {
        const std::span<std::byte> all = InNode<MemoryMember>(memory)->memory.region(region);
        if (all.empty()) refuse_argument("region", "does not exist");
        give(data, all.data());
        give(length, all.size());
    });
}

int32_t cnb_memory_edit(cnb_participant* memory, cnb_tid tid, uint32_t flags, cnb_edit** edit) {
    return guarded([&] {
        cnb_edit*& place = place_for(edit);
        const InNode<MemoryMember> held(memory);
        make_handle<HeldEdit>(place, held->node, held->memory,
                              must(held->memory.edit(tid_from(tid), restore_from(flags))));
    });
}

int32_t cnb_memory_commit_alone(cnb_participant* memory, uint32_t flags,
                                int32_t (*body)(void* context, cnb_edit* edit), void* context) {
    return commit_body(&RecoverableMemory::commit_alone, memory, flags, body, context);
}

int32_t cnb_memory_commit_lazily(cnb_participant* memory, uint32_t flags,
                                 int32_t (*body)(void* context, cnb_edit* edit), void* context) {
    return commit_body(&RecoverableMemory::commit_lazily, memory, flags, body, context);
}

int32_t cnb_memory_flush(cnb_participant* memory) {
    return guarded([&] { must(InNode<MemoryMember>(memory)->memory.flush()); });
}

int32_t cnb_memory_truncate(cnb_participant* memory) {
    return guarded([&] { must(InNode<MemoryMember>(memory)->memory.truncate()); });
}

int32_t cnb_edit_declare(cnb_edit* edit, const void* address, size_t length) {
    return guarded([&] { must(Pin<HeldEdit>(edit)->edit.declare(address, length)); });
}

int32_t cnb_edit_lock_for_reading(cnb_edit* edit, const void* address, size_t length) {
    return guarded([&] { must(Pin<HeldEdit>(edit)->edit.lock_for_reading(address, length)); });
}

int32_t cnb_edit_write(cnb_edit* edit, uint32_t region, uint64_t offset, const void* data,
                       size_t length) {
    return guarded([&] {
        const Pin<HeldEdit> held(edit);
        const Bytes source = bytes_of(data, length);
        const std::span<std::byte> range = held->range(region, offset, length);
        must(held->edit.declare(range.data(), length));
        std::ranges::copy(source, range.data());
    });
}

int32_t cnb_edit_read(cnb_edit* edit, uint32_t region, uint64_t offset, void* data, size_t length) {
    return guarded([&] {
        const Pin<HeldEdit> held(edit);
        const std::span<std::byte> range = held->range(region, offset, length);
        must(held->edit.lock_for_reading(range.data(), length));
        std::ranges::copy(range, list_of(static_cast<std::byte*>(data), length, "data").data());
    });
}

int32_t cnb_edit_finish(cnb_edit* edit) {
    return guarded([&] { must(Pin<HeldEdit>(edit)->edit.finish()); });
}

int32_t cnb_edit_root(cnb_edit* edit, uint32_t region, size_t length, uint64_t* offset) {
    return guarded([&] {
        const Pin<HeldEdit> held(edit);
        give(offset, held->offset_of(region, must(held->heap(region).root(held->edit, length))));
    });
}

int32_t cnb_edit_allocate(cnb_edit* edit, uint32_t region, size_t length, uint64_t* offset) {
    return guarded([&] {
        const Pin<HeldEdit> held(edit);
        give(offset,
             held->offset_of(region, must(held->heap(region).allocate(held->edit, length))));
    });
}

int32_t cnb_edit_free(cnb_edit* edit, uint32_t region, uint64_t offset) {
    return guarded([&] {
        const Pin<HeldEdit> held(edit);
        if (offset == 0) return;
        must(held->heap(region).free(held->edit, held->range(region, offset, 0).data()));
    });
}

}  // extern "C"

}  // namespace cinnabar::c
