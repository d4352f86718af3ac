// What the processes of a --file workload print, and what they do to other files than the mapped
// one.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "crashkit/search/fields.hpp"

namespace cinnabar::crash::command {

// The notes of the process that traces the workload (workload_watcher.hpp). The first has the
// observations. The second exists once the workload's first process has ended, and later gets the
// signal that has ended it, if any. The third says why the workload could not be traced.
inline constexpr const char* kObservationsNote = "observations";
inline constexpr const char* kStatusNote = "status.txt";
inline constexpr const char* kUntracedNote = "untraced.txt";
// The events that a process could not record, because it has run no exit handler.
inline constexpr const char* kEndNote = "end";

struct Observation {
    enum class Kind : uint8_t {
        print,
        write,   // `number` is the offset.
        resize,  // `number` is the size. The file exists from then on.
        remove,
        lose,          // The file's content is not followed.
        hidden_reply,  // As Replies::Date::may_hide_early_reply.
        special,       // A directory, a symbolic link or the like has appeared or disappeared.
        fault,         // A process has died of a memory fault, which `bytes` describes.
        boot_id,       // A process has read the kernel's boot id.
    };

    Kind kind = Kind::print;
    uint64_t date = 0;  // It counts after so many events of the recording.
    std::string path = {};
    uint64_t number = 0;
    std::string bytes = {};
    bool is_dated_back = false;
    uint32_t mode = 0, owner = 0, group = 0;  // Of a file that is resized.
};

void each_field(Observation& value, auto& each) {
    each(value.kind, value.date, value.path, value.number, value.bytes, value.is_dated_back,
         value.mode, value.owner, value.group);
}

// The paths that one run of a recovery command uses. That of a directory whose names it reads ends
// with a slash.
struct UsedPaths {
    std::set<std::string> looked_at;
    std::set<std::string> changed;
};

void each_field(UsedPaths& value, auto& each) {
    each(value.looked_at, value.changed);
}

// The last byte tells a whole observation from one whose writer was killed.
inline std::string encoded(const Observation& observation) {
    return packed(observation, true);
}

inline std::vector<Observation> decode_observations(std::string_view bytes) {
    std::vector<Observation> all;
    FieldReader reader{bytes};
    for (auto next = reader.next<Observation>(); reader.next<bool>();
         next = reader.next<Observation>())
        all.push_back(next);
    return all;
}

}  // namespace cinnabar::crash::command
