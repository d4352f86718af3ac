#include "postgres/names.hpp"

#include <charconv>
#include <random>

namespace cinnabar::postgres {

// 96 bits leave room for both numbers in the 63 bytes of an application_name.
std::string random_identity() {
    constexpr size_t kDigits = 24;
    std::random_device random;
    std::string identity(kDigits, '0');
    for (char& digit : identity) digit = "0123456789abcdef"[random() % 16];
    return identity;
}

std::string Names::connection(uint64_t number) const {
    return prefix_ + std::to_string(incarnation_) + ":" + std::to_string(number);
}

std::string Names::branch(uint64_t number, const Tid& tid) const {
    return connection(number) + ":" + text_of(tid);
}

std::optional<uint32_t> Names::incarnation_of(std::string_view name) const {
    if (!name.starts_with(prefix_)) return {};
    name.remove_prefix(prefix_.size());
    uint32_t incarnation = 0;
    const char* const end = name.data() + name.size();
    const auto [rest, error] = std::from_chars(name.data(), end, incarnation);
    if (error != std::errc() || rest == end || *rest != ':') return {};
    return incarnation;
}

}  // namespace cinnabar::postgres
