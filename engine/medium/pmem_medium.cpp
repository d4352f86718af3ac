#include "medium/pmem_medium.hpp"

#include "medium/file_writes.hpp"

namespace cinnabar::medium {

void PmemMedium::store_in_file(uint64_t& word, uint64_t value) {
    files_->store_word(word, value);
}

void PmemMedium::store_pair_in_file(uint64_t* words, uint64_t first, uint64_t second) {
    files_->store_pair(words, first, second);
}

void PmemMedium::copy_to_file(std::byte* to, Bytes from) {
    files_->copy(to, from);
}

void PmemMedium::zero_in_file(std::byte* to, size_t length) {
    files_->zero(to, length);
}

void PmemMedium::store_in_pages(std::byte* to, const FrameWords& header,
                                std::span<const Bytes> parts, uint32_t seed, StoreKind kind) {
    if (files_ != nullptr) return files_->store_frame(to, header, parts, seed, kind);
    medium::store_frame(to, header, parts, seed, StoreKind::cached);
}

Result<void> PmemMedium::sync(Site, const std::byte* from, size_t length) {
    return files_ != nullptr ? files_->sync({from, length}) : sync_in_memory({from, length});
}

}  // namespace cinnabar::medium
