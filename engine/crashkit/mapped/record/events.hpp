// What a program does to a region or a mapped file, as a sequence of events. A Recorder produces
// them, and a MappedModel applies them. Between two processes they travel as a recording.
#pragma once

#include <cstdint>
#include <functional>
#include <istream>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/result.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar::crash {

// The name of a place in a library may end with this and a line of the program. The checksums of
// replay tokens leave that end out, so that those of release 0.5.0 are valid.
inline constexpr std::string_view kOwnCaller = ", called";
inline std::string_view without_own_caller(std::string_view text) {
    return text.substr(0, text.find(kOwnCaller));
}

struct Event {
    // The comments give the meaning of `number`, and of `text` where that is not a call's place.
    enum class Kind : uint8_t {
        attach,   // the size; the remark on a program that forces nothing
        content,  // Each initial page that is not zero has one.
        store,    // the sim::Unit::Kind
        flush,    // 1 for clflush, which needs no fence
        fence,
        sync,
        begin,
        acknowledge,  // the operation
        print,        // `bytes` has the new output.
        end,          // 1 if it is a crash point
        problem,      // the ViolationKind; the message
        error,        // the Errc; the message
    };
    struct Range {
        uint64_t offset = 0;
        uint64_t length = 0;
    };

    Kind kind = Kind::end;
    std::string text = {};
    uint64_t number = 0;
    std::vector<Range> ranges = {};            // A store has whole words.
    std::string bytes = {};                    // of those ranges
    uint64_t sector_bytes = 0;                 // as for Recorder::tear_by
    std::vector<uint64_t> unadded_words = {};  // of a store, as in transactions.hpp
    Domain domain = Domain::cache_line;        // of `attach`
    uint32_t build = 0;                        // likewise, for replay tokens
    uint32_t thread = 0;
    bool is_instruction = false;  // of a store: a tracer of instructions has found it
    bool is_untraced = false;     // of a store: a comparison at a later call has found it
    bool is_of_library = false;   // of a flush or fence: libpmemobj has made it for its own ends
    // It is equal for equal call stacks. Only the player of a recording file sets it.
    uint64_t stack = 0;

    bool makes_durable() const {
        return kind == Kind::fence || kind == Kind::sync || (kind == Kind::flush && number == 1);
    }
};

using Sink = std::function<void(const Event&)>;
// Gives the events of one run to the sink, from the program itself or from its recording. It can be
// called again. Errors: the run cannot be made.
using Play = std::function<Result<void>(const Sink&)>;

// A recording is a sequence of these.
std::string encoded(const Event& event);
// An incomplete last event is ignored, and so are zeros at the end.
void play_recording(std::istream& recording, const Sink& sink);

}  // namespace cinnabar::crash
