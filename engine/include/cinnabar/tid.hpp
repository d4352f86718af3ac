// Names of nodes and of transactions.
//
//   node         a process that embeds cinnabar and takes part in transactions
//   incarnation  one life of a node: raised durably before the first transaction of that life
//   Tid          transaction id: the life that began it, and a number in that life; never used
//   again
//
// A node without a log cannot remember its incarnation. It draws its life at random at its start:
// 79 bits beside the flag that tells it from others.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

namespace cinnabar {

// Given by whoever configures the node, and its own for ever: 1 to 2^47 - 1. 0: no node.
struct NodeId {
    static constexpr uint64_t kWithoutLog = uint64_t{1} << 47;

    uint64_t value = 0;

    constexpr bool has_log() const { return (value & kWithoutLog) == 0; }
    friend auto operator<=>(const NodeId&, const NodeId&) = default;
};

// Stands for etcd among the nodes that a transaction waits for. No node can have this id.
inline constexpr NodeId kEtcdNode{uint64_t{1} << 48};

struct NodeLife {
    NodeId node;
    uint32_t incarnation = 0;

    // Is there one at all?
    constexpr explicit operator bool() const { return node.value != 0; }
    friend auto operator<=>(const NodeLife&, const NodeLife&) = default;
};

struct Tid {
    NodeLife birth;         // the owner's node
    uint64_t sequence = 0;  // 1 to 2^48 - 1

    constexpr explicit operator bool() const { return sequence != 0; }
    friend auto operator<=>(const Tid&, const Tid&) = default;
};

// "3": a node, "~3" one without a log. "3.1": with its incarnation. "3.1.7": with the sequence.
std::string text_of(NodeId node);
std::string text_of(const NodeLife& life);
std::string text_of(const Tid& tid);
// The other way round. Nothing: no node, or no transaction, is named so.
std::optional<NodeId> parse_node(std::string_view text);
std::optional<Tid> parse_tid(std::string_view text);

}  // namespace cinnabar

// The sequence tells those of a life apart; the rest spreads other lives.
template <>
struct std::hash<cinnabar::Tid> {
    size_t operator()(const cinnabar::Tid& tid) const noexcept {
        return (tid.sequence ^ tid.birth.node.value << 40 ^ uint64_t{tid.birth.incarnation} << 24) *
               0x9E3779B97F4A7C15;
    }
};
