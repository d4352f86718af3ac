#include "pool/pmemobj/blank_pool.hpp"

#include <elf.h>

#include <cstring>
#include <ctime>
#include <vector>

#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/root.hpp"

namespace cinnabar::pool {

namespace {

// The descriptor's checksum covers so much.
constexpr uint64_t kSummedBytes = 2048;
constexpr uint32_t kChecksBadBlocks = 1, kSumsTwoKilobytes = 2, kHasShutdownState = 4;
// It has a digit for the alignment of each basic type. x86-64 and AArch64 agree.
constexpr uint64_t kAlignments = 0x7f737777310;
#ifdef __aarch64__
constexpr uint16_t kOwnMachine = EM_AARCH64;
#else
constexpr uint16_t kOwnMachine = EM_X86_64;
#endif

// The file up to the end of the heap's header.
class BlankImage {
  public:
    Bytes bytes() const { return bytes_; }

    template <class T>
    void put(uint64_t offset, const T& value) {
        std::memcpy(&bytes_.at(offset), &value, sizeof value);
    }

    // Stores Fletcher-64 of a block in its last word. The block has only zeros where libpmemobj
    // leaves bytes out.
    void put_checksum(uint64_t offset, uint64_t length) {
        uint32_t low = 0, high = 0;
        for (uint64_t at = offset; at < offset + length; at += sizeof(uint32_t)) {
            uint32_t word = 0;
            std::memcpy(&word, &bytes_.at(at), sizeof word);
            low += word;
            high += low;
        }
        put(offset + length - sizeof(uint64_t), uint64_t{high} << 32 | low);
    }

  private:
    std::vector<std::byte> bytes_ = std::vector<std::byte>(kFirstZoneOffset);
};

}  // namespace

bool can_pmemobj_create() {
    return ::access("/proc/sys/kernel/random/uuid", R_OK) == 0;
}

Result<void> write_blank_pool(const os::File& file) {
    std::array<std::array<uint8_t, 16>, 2> ids = {};
    if (auto drawn = os::fill_randomly(std::as_writable_bytes(std::span(ids))); !drawn)
        return drawn;
    BlankImage image;
    image.put(0,
              PmemobjHeader{.signature = std::to_array("PMEMOBJ"),
                            .major = kPmemobjFormat,
                            .features = {kChecksBadBlocks, kSumsTwoKilobytes | kHasShutdownState},
                            .poolset_id = ids[0],
                            .part_ids = {ids[1], ids[1], ids[1], ids[1], ids[1]},
                            .created = static_cast<uint64_t>(std::time(nullptr)),
                            .alignments = kAlignments,
                            .class_and_byte_order = {ELFCLASS64, ELFDATA2LSB},
                            .machine = kOwnMachine});
    image.put_checksum(0, kDescriptorOffset);

    PmemobjDescriptor descriptor = {};
    std::ranges::copy(kLayoutName, descriptor.layout.begin());
    descriptor.lanes_offset = kLanesOffset;
    descriptor.lanes = kLanes;
    descriptor.heap_offset = kHeapOffset;
    descriptor.heap_bytes = file.size() - kHeapOffset;
    image.put(kDescriptorOffset, descriptor);
    image.put_checksum(kDescriptorOffset, kSummedBytes);

    for (uint64_t lane = kLanesOffset; lane < kHeapOffset; lane += kLaneBytes)
        for (const LogPlace& log : kLogs)
            image.put(lane + log.offset + offsetof(LogHeader, capacity_bytes), log.capacity_bytes);
    image.put(kHeapOffset, HeapHeader());
    image.put_checksum(kHeapOffset, kHeapHeaderBytes);
    return file.write(0, image.bytes());
}

}  // namespace cinnabar::pool
