#include "crashkit/crash/events.hpp"

#include "crashkit/crash/fields.hpp"

namespace cinnabar::crash {

void each_field(Event::Range& value, auto& each) {
    each(value.offset, value.length);
}
void each_field(Event& value, auto& each) {
    each(value.kind, value.text, value.number, value.ranges, value.bytes, value.sector_bytes,
         value.unadded_words, value.domain, value.build);
}

std::string encoded(const Event& event) {
    FieldWriter write;
    write(event);
    return MessageWriter().add(write.message.bytes()).bytes();
}

void play_recording(std::istream& recording, const Sink& sink) {
    std::string bytes;
    const auto read = [&](uint64_t length) {
        bytes.resize(length);
        return !recording.read(bytes.data(), std::ssize(bytes)).fail();
    };
    while (read(sizeof(uint64_t)) && read(MessageReader(bytes).number())) {
        Event event;
        FieldReader{MessageReader(bytes)}(event);
        sink(event);
    }
}

}  // namespace cinnabar::crash
