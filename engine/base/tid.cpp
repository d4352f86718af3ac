#include "cinnabar/tid.hpp"

#include <charconv>

namespace cinnabar {

namespace {

std::optional<uint64_t> number_of_bits(std::string_view text, int bits) {
    uint64_t number = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
    if (error != std::errc() || end != text.data() + text.size() || number >> bits != 0) return {};
    return number;
}

}  // namespace

std::string text_of(NodeId node) {
    if (node == kEtcdNode) return "etcd";
    return (node.has_log() ? "" : "~") + std::to_string(node.value & ~NodeId::kWithoutLog);
}

std::string text_of(const NodeLife& life) {
    return text_of(life.node) + "." + std::to_string(life.incarnation);
}

std::string text_of(const Tid& tid) {
    return text_of(tid.birth) + "." + std::to_string(tid.sequence);
}

std::optional<NodeId> parse_node(std::string_view text) {
    const bool has_log = !text.starts_with('~');
    const auto number = number_of_bits(text.substr(has_log ? 0 : 1), 47);
    if (!number || (has_log && *number == 0)) return {};
    return NodeId{*number | (has_log ? 0 : NodeId::kWithoutLog)};
}

std::optional<Tid> parse_tid(std::string_view text) {
    const size_t first = text.find('.'), last = text.rfind('.');
    if (first == last) return {};
    const auto node = parse_node(text.substr(0, first));
    const auto incarnation = number_of_bits(text.substr(first + 1, last - first - 1), 32);
    const auto sequence = number_of_bits(text.substr(last + 1), 48);
    if (!node || !incarnation || !sequence || *sequence == 0) return {};
    return Tid{{*node, static_cast<uint32_t>(*incarnation)}, *sequence};
}

}  // namespace cinnabar
