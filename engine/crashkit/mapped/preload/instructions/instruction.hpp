// An x86-64 instruction of the workload: what it means for persistence, which bytes it concerns,
// and how a signal handler executes it at another address.
#pragma once

#include <ucontext.h>

#include <Zydis/Zydis.h>

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

namespace cinnabar::crash::preload {

struct AddressRange {
    uintptr_t begin = 0;
    uintptr_t end = 0;

    static AddressRange of(const void* at, size_t length) {
        const auto begin = reinterpret_cast<uintptr_t>(at);
        return {begin, length > UINTPTR_MAX - begin ? UINTPTR_MAX : begin + length};
    }
    void* pointer() const { return reinterpret_cast<void*>(begin); }
    size_t size() const { return end - begin; }
    bool overlaps(AddressRange other) const { return begin < other.end && other.begin < end; }
};

enum class Effect : uint8_t {
    other,
    ordered_flush,  // clflush
    flush,          // clflushopt and clwb
    fence,
    locked,  // It is a fence, and then an atomic store.
    non_temporal,
    transaction,  // xbegin
};

struct InstructionSummary {
    Effect effect = Effect::other;
    size_t length = 0;
    bool ends_block = false;  // The next bytes need not be code.
};
// Returns nothing if the bytes do not begin with an instruction that a program could have.
std::optional<InstructionSummary> summarise_instruction(std::span<const uint8_t> code);

class Instruction {
  public:
    // Returns nothing for a store that cannot be executed elsewhere, such as one to the stack.
    // Any thread may call it.
    static std::optional<Instruction> decode(std::span<const uint8_t> code);

    Effect effect() const { return effect_; }
    const char* name() const { return ZydisMnemonicGetString(mnemonic_); }
    std::span<const uint8_t> code() const { return code_; }
    // Whether a crash keeps all or none of what it stores to one line.
    bool is_atomic() const;

    // In these three the context is at the instruction. The target of a scatter is all memory.
    AddressRange target(const mcontext_t& context) const;
    void skip(mcontext_t& context) const { context.gregs[REG_RIP] += std::ssize(code_); }
    // Stores `shift` bytes after the target, modulo 2 to the 64th, and skips the instruction.
    void execute(mcontext_t& context, uintptr_t shift) const;

  private:
    uintptr_t address(const mcontext_t& context) const;

    std::vector<uint8_t> code_;
    ZydisMnemonic mnemonic_ = ZYDIS_MNEMONIC_INVALID;
    Effect effect_ = Effect::other;
    ZydisDecodedOperandMem memory_ = {};
    size_t operand_bytes_ = 0;
    uintptr_t address_mask_ = UINTPTR_MAX;
    ZydisRegister bit_offset_ = ZYDIS_REGISTER_NONE;  // Of bts, btr and btc.
    bool is_repeated_ = false;
    bool has_vectors_ = false;
    // An executable copy, followed by a return. It takes its whole address from the spare register.
    // If there is none, the copy is unchanged.
    const void* copy_ = nullptr;
    ZydisRegister spare_ = ZYDIS_REGISTER_NONE;
};

}  // namespace cinnabar::crash::preload
