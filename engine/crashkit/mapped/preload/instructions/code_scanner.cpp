#include "crashkit/mapped/preload/instructions/code_scanner.hpp"

#include <elf.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "os/file.hpp"

namespace cinnabar::crash::preload {

namespace {

using Code = std::span<const uint8_t>;

// It looks at the opcode and the ModRM byte, wherever an instruction might begin.
bool may_have_fence_or_non_temporal(Code code) {
    const auto byte = [&](size_t at) { return at < code.size() ? code[at] : uint8_t{0}; };
    const auto is_vector_store = [&](size_t at) {
        const bool has_memory = byte(at + 1) < 0xC0;
        return has_memory ? byte(at) == 0xE7 || byte(at) == 0x2B : byte(at) == 0xF7;
    };
    const auto begins_one = [&](size_t at) {
        const uint8_t second = byte(at + 1), third = byte(at + 2);
        switch (code[at]) {
            case 0x0F:
                return (second == 0xAE && (third & 0x30) == 0x30) ||
                       (second == 0xC3 && third < 0xC0) || (second == 0x38 && third >= 0xF8) ||
                       is_vector_store(at + 1);
            // These begin the prefixes VEX and EVEX, whose opcode map must be the first.
            case 0xC5: return is_vector_store(at + 2);
            case 0xC4: return (second & 0x1F) == 1 && is_vector_store(at + 3);
            case 0x62: return (second & 0x0F) == 1 && is_vector_store(at + 4);
            default: return second == 0xF8;  // xbegin
        }
    };
    static constexpr auto kIsFirstByte = [] {
        std::array<bool, 256> all = {};
        all[0x0F] = all[0xC5] = all[0xC4] = all[0x62] = all[0xC7] = true;
        return all;
    }();
    for (size_t at = 0; at < code.size(); ++at)
        if (kIsFirstByte[code[at]] && begins_one(at)) return true;
    return false;
}

class ElfFile {
  public:
    explicit ElfFile(const std::string& path) : file_(os::File::open_quietly(path)) {
        const auto header = file_.read_value<Elf64_Ehdr>(0).value_or(Elf64_Ehdr());
        segments_ = read<Elf64_Phdr>(header.e_phoff, header.e_phnum);
        sections_ = read<Elf64_Shdr>(header.e_shoff, header.e_shnum);
    }

    const std::vector<Elf64_Shdr>& sections() const { return sections_; }

    // The result is empty if the file is too short.
    template <class T>
    std::vector<T> read(uint64_t offset, uint64_t count) const {
        if (count > bytes_ / sizeof(T)) return {};
        std::vector<T> all(count);
        if (file_.read(offset, std::as_writable_bytes(std::span(all))) != count * sizeof(T))
            return {};
        return all;
    }

    // They are sorted. Only the encoding that all linkers use is understood: offsets of 32 bits.
    std::vector<AddressRange> functions() const {
        constexpr int32_t kUsualEncoding = 0x3B031B01;
        constexpr size_t kHeaderWords = 3, kLengthInEntry = 12;
        const auto index =
            std::ranges::find(segments_, Elf64_Word{PT_GNU_EH_FRAME}, &Elf64_Phdr::p_type);
        if (index == segments_.end()) return {};
        const auto words = read<int32_t>(index->p_offset, index->p_filesz / sizeof(int32_t));
        if (words.size() < kHeaderWords || words[0] != kUsualEncoding) return {};
        const auto address = [&](size_t word) {
            return index->p_vaddr + static_cast<uint64_t>(words[word]);
        };
        const auto table =
            std::ranges::find(sections_, address(1) + sizeof(int32_t), &Elf64_Shdr::sh_addr);
        if (table == sections_.end()) return {};
        const auto entries = read<uint8_t>(table->sh_offset, table->sh_size);
        std::vector<AddressRange> all;
        for (size_t word = kHeaderWords; word + 1 < words.size(); word += 2) {
            const uint64_t at = address(word + 1) - table->sh_addr + kLengthInEntry;
            uint32_t length = 0;
            if (at >= entries.size() || entries.size() - at < sizeof length) continue;
            std::memcpy(&length, &entries[at], sizeof length);
            all.push_back({address(word), address(word) + length});
        }
        return all;
    }

  private:
    const os::File file_;
    const uint64_t bytes_ = file_.size();
    std::vector<Elf64_Phdr> segments_;
    std::vector<Elf64_Shdr> sections_;
};

bool is_worth_decoding(Code code, ScanFor wanted) {
    if (wanted == ScanFor::flushes) return may_have_flush(code);
    return wanted == ScanFor::locked || may_have_fence_or_non_temporal(code);
}

// Zeros between blocks are padding. In a function, what precedes the first jump is certainly code.
void scan_piece(Code code, uintptr_t address, bool is_function, ScannedCode& found) {
    size_t certain_sites = found.sites.size(), certain_bytes = 0;
    bool is_certain = is_function, is_between_blocks = !is_function;
    for (size_t at = 0; at < code.size();) {
        if (is_between_blocks && !is_function && code[at] == 0) {
            ++at;
            continue;
        }
        const auto one = summarise_instruction(code.subspan(at));
        if (!one) {
            found.sites.resize(certain_sites);
            if (may_have_flush(code.subspan(certain_bytes))) found.may_hide_flushes = true;
            return;
        }
        if (const Code own = code.subspan(at, one->length); one->effect != Effect::other)
            found.sites.push_back({address + at, one->effect, {own.begin(), own.end()}});
        at += one->length;
        is_between_blocks = one->ends_block;
        is_certain = is_certain && !one->ends_block;
        if (!is_certain) continue;
        certain_sites = found.sites.size();
        certain_bytes = at;
    }
}

}  // namespace

// All three are 0F AE with a memory operand. The field `reg` is 7, or 6 for clwb.
bool may_have_flush(Code code) {
    for (size_t at = 1; at + 1 < code.size(); ++at) {
        const void* next = std::memchr(&code[at], 0xAE, code.size() - 1 - at);
        if (next == nullptr) break;
        at = static_cast<size_t>(static_cast<const uint8_t*>(next) - code.data());
        if (code[at - 1] == 0x0F && code[at + 1] < 0xC0 && (code[at + 1] & 0x30) == 0x30)
            return true;
    }
    return false;
}

std::optional<ScannedCode> scan_code(const std::string& path, ScanFor wanted) {
    const ElfFile file(path);
    if (file.sections().empty()) return std::nullopt;
    ScannedCode found;
    for (const Elf64_Shdr& section : file.sections()) {
        if ((section.sh_flags & SHF_EXECINSTR) == 0) continue;
        const auto code = file.read<uint8_t>(section.sh_offset, section.sh_size);
        if (code.size() != section.sh_size) return std::nullopt;
        if (!is_worth_decoding(code, wanted)) continue;
        uintptr_t done = section.sh_addr;
        const auto scan_until = [&](uintptr_t end, bool is_function) {
            const Code piece = Code(code).subspan(done - section.sh_addr, end - done);
            if (is_worth_decoding(piece, wanted)) scan_piece(piece, done, is_function, found);
            done = end;
        };
        const uintptr_t end = section.sh_addr + section.sh_size;
        for (const AddressRange& function : file.functions()) {
            if (function.begin < done || function.end > end) continue;
            scan_until(function.begin, false);
            scan_until(function.end, true);
        }
        scan_until(end, false);
    }
    std::ranges::sort(found.sites, {}, &CodeSite::address);
    return found;
}

}  // namespace cinnabar::crash::preload
