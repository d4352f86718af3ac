#include "pool/pmemobj/blank_pool.hpp"

#include <elf.h>

#include <cstring>
#include <ctime>
#include <vector>

#include "pool/pmemobj/checksum.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/root.hpp"

namespace cinnabar::pool {

namespace {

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

    void put_checksum_of(uint64_t offset, uint64_t length) {
        put_checksum(std::span(bytes_).subspan(offset, length), kSummedBytes);
    }

  private:
    std::vector<std::byte> bytes_ = std::vector<std::byte>(kFirstZoneOffset);
};

}  // namespace

Result<void> write_blank_pool(const os::File& file) {
    std::array<std::array<uint8_t, 16>, 2> ids = {};
    if (auto drawn = os::fill_randomly(std::as_writable_bytes(std::span(ids))); !drawn)
        return drawn;
    BlankImage image;
    image.put(0, PmemobjHeader{.signature = std::to_array("PMEMOBJ"),
                               .major = kPmemobjFormat,
                               .features = {0, kSumsTwoKilobytes},
                               .poolset_id = ids[0],
                               .part_ids = {ids[1], ids[1], ids[1], ids[1], ids[1]},
                               .created = static_cast<uint64_t>(std::time(nullptr)),
                               .alignments = kAlignments,
                               .class_and_byte_order = {ELFCLASS64, ELFDATA2LSB},
                               .machine = kOwnMachine});
    image.put_checksum_of(0, kDescriptorOffset);

    PmemobjDescriptor descriptor = {};
    std::ranges::copy(kLayoutName, descriptor.layout.begin());
    descriptor.lanes_offset = kLanesOffset;
    descriptor.lanes = kLanes;
    descriptor.heap_offset = kHeapOffset;
    descriptor.heap_bytes = file.size() - kHeapOffset;
    image.put(kDescriptorOffset, descriptor);
    image.put_checksum_of(kDescriptorOffset, kSummedBytes);

    for (uint64_t lane = kLanesOffset; lane < kHeapOffset; lane += kLaneBytes)
        for (const LogPlace& log : kLogs)
            image.put(lane + log.offset + offsetof(LogHeader, capacity_bytes), log.capacity_bytes);
    image.put(kHeapOffset, HeapHeader());
    image.put_checksum_of(kHeapOffset, kHeapHeaderBytes);
    return file.write(0, image.bytes());
}

}  // namespace cinnabar::pool
