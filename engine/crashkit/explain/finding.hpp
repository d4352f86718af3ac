// What the reduction of a violation came to: which stores are to blame, and what may mend it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "cinnabar/types.hpp"
#include "crashkit/explain/order.hpp"
#include "crashkit/explain/replay.hpp"

namespace cinnabar::explain {

// What the call is called that stored from there.
using Names = std::function<std::string(Site)>;
// Whether the stores of that site were found by comparing memory at a later call. Their order is
// then unknown.
using IsUntraced = std::function<bool(Site)>;

// A directory test has no memory offsets: each word of a line selects a version of a sector, a
// size or a name. It describes its stores itself, and a report then has no offsets.
struct Description {
    Phrase call;       // "write to 'db' (call 12)"
    std::string part;  // "the sector at 4096", or nothing
};
using Describe = std::function<Description(const sim::Unit& unit, size_t word)>;

// A flush and a fence (or a sync) that are not there, tried in their place: behind the stores of
// one call. Of what one call has stored or noticed, these lines come after it. Where not all images
// can be tried, those are tried first that the violation's own lines make, the fewest.
struct Fix {
    std::string where;
    bool is_untraced = false;
    std::set<uint64_t> lines_after = {};
    std::set<uint64_t> own_lines = {};
};

// The row of one file or directory on the page of a directory test.
struct FileRow {
    struct Call {
        bool survived = false;
        std::string text;
    };
    std::string name;
    std::string blame;        // "lost", "survived", "torn" or nothing
    std::vector<Call> calls;  // The last calls that were not durable at the crash.
};

struct Finding {
    struct Store {
        uint64_t line = 0;
        uint64_t offset = 0;    // of its first byte that is lost, or that survives
        uint64_t sequence = 0;  // in program order
        uint64_t call = 0;
        Phrase where;
        bool has_offset = true;
        bool is_untraced = false;
    };

    Lines lost;      // these are enough to fail, where all else that is pending survives
    Lines survived;  // and these where nothing else does
    std::optional<Store> lost_store;
    std::optional<Store> surviving_store;
    Order order;
    std::optional<Fix> fix;
    bool loses_untraced_store = false;

    // For the page: what the crash found pending, of some lines, and what it left there.
    size_t events = 0;  // of the trace
    sim::PendingLines pending;
    Lines image;
    // By the line of a lane: with every bit of it inverted, recovery comes to something else. Of
    // lanes that are missing this was not asked: "of 3 of 12 lines whether the outcome
    // depends on them: " and why.
    std::map<uint64_t, bool> depends;
    std::string not_asked;
    // If set, the page has these rows instead of lines. The trace's changes name them.
    std::map<uint64_t, FileRow> files;
    std::optional<size_t> blamed_event;  // The page highlights it.
};

struct Blame {
    // Of the lost stores the first, and of the surviving ones the last. The image would be
    // impossible if the former had been durable before the latter was made.
    std::optional<Finding::Store> store;
    // "offset 72, store at list.cpp:41; offset 128, ...": a call for each line, and the first of
    // its bytes that is lost, or that survives.
    std::string text;
    bool has_untraced_store = false;
};

enum class Fate : uint8_t { lost, survived };

Blame blame(Fate fate, const Lines& lines, const sim::PendingLines& pending, const Names& name,
            const IsUntraced& is_untraced, const Describe& describe);

// "store at list.cpp:41 (offset 64)"
Phrase phrase_of(const Finding::Store& store);
// "a flush and a fence behind store at list.cpp:41"
std::string text_of(const Fix& fix, Domain domain);

}  // namespace cinnabar::explain
