#include "crashkit/mapped/record/events.hpp"

#include "crashkit/search/fields.hpp"

namespace cinnabar::crash {

void each_field(Event::Range& value, auto& each) {
    each(value.offset, value.length);
}
void each_field(Event& value, auto& each) {
    each(value.kind, value.text, value.number, value.ranges, value.bytes, value.sector_bytes,
         value.unadded_words, value.domain, value.build, value.thread, value.is_instruction,
         value.is_untraced, value.is_of_library);
}

std::string encoded(const Event& event) {
    return packed(packed(event));  // The outer one adds the length.
}

void play_recording(std::istream& recording, const Sink& sink) {
    std::string bytes;
    const auto read = [&](uint64_t length) {
        bytes.resize(length);
        return length > 0 && !recording.read(bytes.data(), std::ssize(bytes)).fail();
    };
    while (read(sizeof(size_t)) && read(FieldReader{bytes}.next<size_t>()))
        sink(FieldReader{bytes}.next<Event>());
}

}  // namespace cinnabar::crash
