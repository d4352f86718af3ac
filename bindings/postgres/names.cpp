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

std::optional<Serial> Names::serial_of(std::string_view name) const {
    // The ledger separates its fields by blanks. No run of the participant has made such a name.
    if (!name.starts_with(prefix_) || name.find_first_of(" \t\n\v\f\r") != name.npos) return {};
    name.remove_prefix(prefix_.size());
    Serial serial;
    const char* const end = name.data() + name.size();
    const auto [rest, error] = std::from_chars(name.data(), end, serial.incarnation);
    if (error != std::errc() || rest == end || *rest != ':') return {};
    if (std::from_chars(rest + 1, end, serial.number).ec != std::errc()) return {};
    return serial;
}

}  // namespace cinnabar::postgres
