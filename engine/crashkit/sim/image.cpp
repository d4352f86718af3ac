#include "crashkit/sim/image.hpp"

#include <cstring>

#include "base/check.hpp"
#include "format/layout.hpp"

namespace cinnabar::sim {

namespace {

using format::kPageBytes;

constexpr uint64_t mix(uint64_t x) {
    x = (x ^ x >> 30) * 0xBF58476D1CE4E5B9u;
    x = (x ^ x >> 27) * 0x94D049BB133111EBu;
    return x ^ x >> 31;
}

// Odd, one for each word of a line.
constexpr Line kFactors = [] {
    Line factors = {};
    for (size_t word = 0; word < kWordsPerLine; ++word) factors[word] = mix(word + 1) | 1;
    return factors;
}();

uint64_t hash_of(uint64_t line, const Line& value) {
    uint64_t sum = mix(line + 1);
    for (size_t word = 0; word < kWordsPerLine; ++word) sum += value[word] * kFactors[word];
    return mix(sum);
}

// Lines of zeros add nothing, so it does not matter which of them are in holes.
uint64_t sparse_hash_of(uint64_t line, const Line& value) {
    uint64_t bits = 0;
    for (const uint64_t word : value) bits |= word;
    return bits == 0 ? 0 : hash_of(line, value);
}

uint64_t sparse_hash_of(const SparseView& image) {
    uint64_t sum = 0;
    image.for_each_page(image.pages(), [&](uint64_t offset, Bytes page) {
        if (is_zero(page)) return;
        for (uint64_t index = 0; index < page.size() / kLineBytes; ++index)
            sum ^= sparse_hash_of(offset / kLineBytes + index, line_at(page, index));
    });
    return sum;
}

std::byte* allocate(size_t bytes) {
    CNB_CHECK(bytes > 0 && bytes % kPageBytes == 0, {"bytes", bytes});
    auto* memory = static_cast<std::byte*>(std::aligned_alloc(kPageBytes, bytes));
    CNB_CHECK(memory != nullptr, {"bytes", bytes});
    return memory;
}

}  // namespace

uint64_t hash_of(std::span<const std::byte> image) {
    uint64_t sum = 0;
    for (uint64_t line = 0; line < image.size() / kLineBytes; ++line)
        sum ^= hash_of(line, line_at(image, line));
    return sum;
}

Image::Image(size_t bytes)
    : owned_image_(allocate(bytes)),
      owned_work_(allocate(bytes)),
      image_(owned_image_.get(), bytes),
      work_(owned_work_.get(), bytes) {}

Image::Image(std::span<std::byte> memory) : image_(memory) {}

void Image::begin(std::span<const std::byte> live, const PendingLines& pending) {
    CNB_CHECK(live.size() == image_.size(), {"live", live.size()}, {"image", image_.size()});
    if (sparse_ != nullptr)
        sparse_->assign({live, live_pages_ != nullptr ? *live_pages_ : all_pages(live.size())});
    else
        std::memcpy(image_.data(), live.data(), live.size());
    for (const auto& [line, stores] : pending) store(line, stores.durable);
    if (!work_.empty()) std::memcpy(work_.data(), image_.data(), image_.size());
    stored_.clear();
    hash_ = sparse_ != nullptr ? sparse_hash_of(sparse_->view()) : hash_of(image_);
    proxies_.clear();
    if (sectors_ != nullptr)
        for (const auto& [line, stores] : pending) put(line, stores.durable);
}

Line Image::line(uint64_t line) const {
    const auto proxy = proxies_.find(line);
    return proxy == proxies_.end() ? line_at(image(), line) : proxy->second;
}

void Image::put(uint64_t line, const Line& value) {
    if (sectors_ == nullptr || !sectors_->contains(line)) return put_plain(line, value);
    proxies_[line] = value;
    const auto& states = sectors_->at(line);
    const auto state = states.find(value);
    // The page of a violation probes a line with a content that no crash leaves.
    if (state == states.end()) return put_plain(line, value);
    for (const auto& [member, content] : state->second) put_plain(member, content);
}

void Image::put_plain(uint64_t line, const Line& value) {
    const Line before = line_at(image(), line);
    if (before == value) return;
    hash_ ^= sparse_ != nullptr ? sparse_hash_of(line, before) ^ sparse_hash_of(line, value)
                                : hash_of(line, before) ^ hash_of(line, value);
    store(line, value);
    if (!work_.empty()) put_line(work_, line, value);
}

void Image::store(uint64_t line, const Line& value) {
    if (sparse_ != nullptr) sparse_->add_pages(line * kLineBytes, kLineBytes);
    put_line(image_, line, value);
}

void Image::stored(uint64_t offset, size_t length) {
    for (uint64_t line = offset / kLineBytes; line * kLineBytes < offset + length; ++line)
        stored_.push_back(line);
}

void Image::undo() {
    for (const uint64_t line : stored_) put_line(bytes(), line, line_at(image(), line));
    stored_.clear();
}

}  // namespace cinnabar::sim
