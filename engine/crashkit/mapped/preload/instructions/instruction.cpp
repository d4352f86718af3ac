#include "crashkit/mapped/preload/instructions/instruction.hpp"

#include <asm/prctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <utility>

#include "crashkit/mapped/preload/instructions/registers.hpp"
#include "os/system_call.hpp"

namespace cinnabar::crash::preload {

namespace {

ZydisDecoder long_mode_decoder() {
    ZydisDecoder decoder = {};
    ZydisDecoderInit(&decoder, ZYDIS_MACHINE_MODE_LONG_64, ZYDIS_STACK_WIDTH_64);
    return decoder;
}

ZydisRegister whole_register(ZydisRegister part) {
    return ZydisRegisterGetLargestEnclosing(ZYDIS_MACHINE_MODE_LONG_64, part);
}

// The index of a general register in a signal's context.
int slot_of(ZydisRegister part) {
    constexpr std::array kSlots = {REG_RAX, REG_RCX, REG_RDX, REG_RBX, REG_RSP, REG_RBP,
                                   REG_RSI, REG_RDI, REG_R8,  REG_R9,  REG_R10, REG_R11,
                                   REG_R12, REG_R13, REG_R14, REG_R15};
    return kSlots.at(static_cast<size_t>(whole_register(part) - ZYDIS_REGISTER_RAX));
}

Effect effect_of(const ZydisDecodedInstruction& one) {
    constexpr std::array kNonTemporal = {
        ZYDIS_MNEMONIC_MOVNTI,   ZYDIS_MNEMONIC_MOVNTQ,    ZYDIS_MNEMONIC_MOVNTDQ,
        ZYDIS_MNEMONIC_MOVNTPS,  ZYDIS_MNEMONIC_MOVNTPD,   ZYDIS_MNEMONIC_MOVNTSS,
        ZYDIS_MNEMONIC_MOVNTSD,  ZYDIS_MNEMONIC_VMOVNTDQ,  ZYDIS_MNEMONIC_VMOVNTPS,
        ZYDIS_MNEMONIC_VMOVNTPD, ZYDIS_MNEMONIC_MASKMOVQ,  ZYDIS_MNEMONIC_MASKMOVDQU,
        ZYDIS_MNEMONIC_MOVDIRI,  ZYDIS_MNEMONIC_MOVDIR64B, ZYDIS_MNEMONIC_VMASKMOVDQU};
    const ZydisMnemonic name = one.mnemonic;
    if (name == ZYDIS_MNEMONIC_CLFLUSH) return Effect::ordered_flush;
    if (name == ZYDIS_MNEMONIC_CLFLUSHOPT || name == ZYDIS_MNEMONIC_CLWB) return Effect::flush;
    if (name == ZYDIS_MNEMONIC_SFENCE || name == ZYDIS_MNEMONIC_MFENCE) return Effect::fence;
    if (name == ZYDIS_MNEMONIC_XBEGIN) return Effect::transaction;
    const bool has_memory =
        (one.attributes & ZYDIS_ATTRIB_HAS_MODRM) != 0 && one.raw.modrm.mod != 3;
    if ((one.attributes & ZYDIS_ATTRIB_HAS_LOCK) != 0 ||
        (name == ZYDIS_MNEMONIC_XCHG && has_memory))
        return Effect::locked;
    return std::ranges::count(kNonTemporal, name) != 0 ? Effect::non_temporal : Effect::other;
}

// These store state that a signal handler does not restore, such as tiles and protection keys.
bool has_variable_size(const ZydisDecodedInstruction& one) {
    return one.meta.category == ZYDIS_CATEGORY_XSAVE ||
           one.meta.category == ZYDIS_CATEGORY_XSAVEOPT ||
           one.meta.category == ZYDIS_CATEGORY_AMX_TILE;
}

struct Decoded {
    explicit Decoded(std::span<const uint8_t> code) {
        const ZydisDecoder decoder = long_mode_decoder();
        if (!ZYAN_SUCCESS(
                ZydisDecoderDecodeFull(&decoder, code.data(), code.size(), &head, all.data())))
            head = {};
    }

    std::span<const ZydisDecodedOperand> operands() const {
        return {all.data(), head.operand_count};
    }
    // The memory operand that is written, or else the one that is read.
    const ZydisDecodedOperand* memory() const {
        const ZydisDecodedOperand* found = nullptr;
        for (const ZydisDecodedOperand& one : operands())
            if (one.type == ZYDIS_OPERAND_TYPE_MEMORY &&
                (found == nullptr || (one.actions & ZYDIS_OPERAND_ACTION_MASK_WRITE) != 0))
                found = &one;
        return found;
    }
    // The registers of an address do not count.
    bool uses(ZydisRegister whole) const {
        return std::ranges::any_of(operands(), [&](const ZydisDecodedOperand& one) {
            return one.type == ZYDIS_OPERAND_TYPE_REGISTER &&
                   whole_register(one.reg.value) == whole;
        });
    }

    ZydisDecodedInstruction head = {};
    std::array<ZydisDecodedOperand, ZYDIS_MAX_OPERAND_COUNT> all = {};
};

// The same instruction with a plain register as its address. `field` has that register's low three
// bits, and the instruction's prefix keeps the fourth.
std::vector<uint8_t> with_plain_address(std::span<const uint8_t> code,
                                        const ZydisDecodedInstruction& head, uint8_t field) {
    constexpr std::array<uint8_t, 3> kAddressPrefixes = {0x64, 0x65, 0x67};  // fs, gs, 32 bits
    constexpr uint8_t kMoveToMemory = 0x88;
    const bool is_movabs = (head.attributes & ZYDIS_ATTRIB_HAS_MODRM) == 0;
    const size_t opcode_end = is_movabs ? head.raw.disp.offset : head.raw.modrm.offset;
    std::vector<uint8_t> copy;
    for (size_t at = 0; at < opcode_end; ++at)
        if (at >= head.raw.prefix_count || std::ranges::count(kAddressPrefixes, code[at]) == 0)
            copy.push_back(code[at]);
    if (is_movabs) copy.back() = kMoveToMemory | (head.opcode & 1);
    copy.push_back(static_cast<uint8_t>(head.raw.modrm.reg << 3 | field));
    for (const uint8_t immediate : code.last(head.raw.imm[0].size / 8)) copy.push_back(immediate);
    return copy;
}

// Other threads may execute earlier copies meanwhile. The system call bypasses the interposer.
const void* executable_copy(std::span<const uint8_t> code) {
    constexpr size_t kSlotBytes = ZYDIS_MAX_INSTRUCTION_LENGTH + 1, kBytes = size_t{4} << 20;
    constexpr uint8_t kReturn = 0xC3;
    static const long memory =
        os::direct_system_call(SYS_mmap, {0, kBytes, PROT_READ | PROT_WRITE | PROT_EXEC,
                                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0});
    static std::atomic<size_t> used = 0;
    const size_t offset = used.fetch_add(kSlotBytes);
    if (memory == -1 || offset >= kBytes) return nullptr;
    uint8_t* const slot = reinterpret_cast<uint8_t*>(memory) + offset;
    *std::ranges::copy(code, slot).out = kReturn;
    return slot;
}

}  // namespace

std::optional<InstructionSummary> summarise_instruction(std::span<const uint8_t> code) {
    const ZydisDecoder decoder = long_mode_decoder();
    ZydisDecodedInstruction one = {};
    if (!ZYAN_SUCCESS(
            ZydisDecoderDecodeInstruction(&decoder, nullptr, code.data(), code.size(), &one)))
        return std::nullopt;
    const ZydisInstructionCategory category = one.meta.category;
    if (category == ZYDIS_CATEGORY_IO || category == ZYDIS_CATEGORY_IOSTRINGOP) return std::nullopt;
    return InstructionSummary{
        effect_of(one), one.length,
        category == ZYDIS_CATEGORY_RET || category == ZYDIS_CATEGORY_UNCOND_BR};
}

std::optional<Instruction> Instruction::decode(std::span<const uint8_t> code) {
    const Decoded decoded(code);
    const ZydisDecodedInstruction& head = decoded.head;
    Instruction one;
    one.code_.assign(code.begin(), code.begin() + head.length);
    one.mnemonic_ = head.mnemonic;
    one.effect_ = effect_of(head);
    if (one.effect_ == Effect::fence) return one;
    const ZydisDecodedOperand* memory = decoded.memory();
    if (memory == nullptr || decoded.uses(ZYDIS_REGISTER_RSP)) return std::nullopt;
    one.memory_ = memory->mem;
    if (head.address_width == 32) one.address_mask_ = UINT32_MAX;
    one.operand_bytes_ = 1;
    if (one.effect_ == Effect::flush || one.effect_ == Effect::ordered_flush) return one;

    if (has_variable_size(head)) return std::nullopt;
    one.operand_bytes_ = memory->size / 8;
    one.is_repeated_ = (head.attributes & ZYDIS_ATTRIB_HAS_REP) != 0;
    // Not every register that an instruction stores is among its operands, as with fxsave.
    one.has_vectors_ =
        head.meta.isa_ext != ZYDIS_ISA_EXT_BASE && head.meta.isa_ext != ZYDIS_ISA_EXT_LONGMODE;
    if (head.meta.category == ZYDIS_CATEGORY_BITBYTE && head.operand_count_visible == 2 &&
        decoded.all[1].type == ZYDIS_OPERAND_TYPE_REGISTER)
        one.bit_offset_ = decoded.all[1].reg.value;
    if (memory->visibility == ZYDIS_OPERAND_VISIBILITY_HIDDEN ||
        memory->mem.type == ZYDIS_MEMOP_TYPE_VSIB) {
        // The source of movdir64b may be relative to rsp or rip, which differ for the copy.
        if (head.mnemonic != ZYDIS_MNEMONIC_MOVDIR64B) one.copy_ = executable_copy(one.code_);
    } else {
        for (const uint8_t field : std::array<uint8_t, 3>{3, 6, 7}) {
            const std::vector<uint8_t> copy = with_plain_address(one.code_, head, field);
            const Decoded changed(copy);
            if (changed.memory() == nullptr || decoded.uses(changed.memory()->mem.base)) continue;
            one.spare_ = changed.memory()->mem.base;
            one.copy_ = executable_copy(copy);
            break;
        }
    }
    return one.copy_ == nullptr ? std::nullopt : std::optional(one);
}

bool Instruction::is_atomic() const {
    return effect_ == Effect::locked || (!is_repeated_ && operand_bytes_ <= sizeof(uint64_t));
}

uintptr_t Instruction::address(const mcontext_t& context) const {
    const auto value_of = [&](ZydisRegister name) -> uintptr_t {
        if (name == ZYDIS_REGISTER_NONE) return 0;
        if (name == ZYDIS_REGISTER_RIP || name == ZYDIS_REGISTER_EIP)
            return static_cast<uintptr_t>(context.gregs[REG_RIP]) + code_.size();
        return static_cast<uintptr_t>(context.gregs[slot_of(name)]);
    };
    uintptr_t segment = 0;
    if (memory_.segment == ZYDIS_REGISTER_FS) ::syscall(SYS_arch_prctl, ARCH_GET_FS, &segment);
    if (memory_.segment == ZYDIS_REGISTER_GS) ::syscall(SYS_arch_prctl, ARCH_GET_GS, &segment);
    const uintptr_t offset = value_of(memory_.base) + value_of(memory_.index) * memory_.scale +
                             static_cast<uintptr_t>(memory_.disp.value);
    return segment + (offset & address_mask_);
}

AddressRange Instruction::target(const mcontext_t& context) const {
    constexpr greg_t kBackwardsFlag = 0x400;
    if (memory_.type == ZYDIS_MEMOP_TYPE_VSIB) return {0, UINTPTR_MAX};
    uintptr_t begin = address(context);
    size_t bytes = operand_bytes_;
    if (bit_offset_ != ZYDIS_REGISTER_NONE) {  // It is signed, and may select another word.
        const size_t unused_bits = 64 - 8 * bytes;
        const greg_t bit = context.gregs[slot_of(bit_offset_)] << unused_bits >> unused_bits;
        begin += static_cast<uintptr_t>(bit >> std::countr_zero(8 * bytes)) * bytes;
    }
    if (is_repeated_) {
        bytes *= static_cast<size_t>(context.gregs[REG_RCX]);
        if ((context.gregs[REG_EFL] & kBackwardsFlag) != 0) begin -= bytes - operand_bytes_;
    }
    return AddressRange::of(reinterpret_cast<const void*>(begin), bytes);
}

void Instruction::execute(mcontext_t& context, uintptr_t shift) const {
    if (spare_ != ZYDIS_REGISTER_NONE) {
        greg_t& spare = context.gregs[slot_of(spare_)];
        const greg_t before = std::exchange(spare, static_cast<greg_t>(address(context) + shift));
        run_on_registers(context, copy_, has_vectors_);
        spare = before;
    } else {  // String instructions and masked moves store at rdi. A scatter is never shifted.
        context.gregs[REG_RDI] += static_cast<greg_t>(shift);
        run_on_registers(context, copy_, has_vectors_);
        context.gregs[REG_RDI] -= static_cast<greg_t>(shift);
    }
    skip(context);
}

}  // namespace cinnabar::crash::preload
