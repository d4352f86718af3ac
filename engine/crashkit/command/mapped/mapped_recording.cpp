#include "crashkit/command/mapped/mapped_recording.hpp"

#include <algorithm>
#include <sstream>

#include "crashkit/mapped/record/recording_file.hpp"

namespace cinnabar::crash::command {

namespace {

bool is_subsequence(std::string_view part, std::string_view whole) {
    for (const char letter : whole)
        if (part.starts_with(letter)) part.remove_prefix(1);
    return part.empty();
}

// The recording does not have all that was made durable if a child has done some of it.
std::string take_missing_end(const Notes& notes, const NoteList& list) {
    std::string end = notes.take(kEndNote);
    if (list.has(Note::Kind::child) || list.has(Note::Kind::unseen)) end.clear();
    return end;
}

}  // namespace

// The tracer misses output that takes no system call of the workload, as with io_uring. The
// preloaded library misses output that is overwritten, as by `echo >/dev/stdout`.
MappedRecording::MappedRecording(const Notes& notes, Rules rules)
    : notes_(notes),
      path_(notes.path_of(kRecordingNote)),
      missing_end_(take_missing_end(notes, notes_)),
      observations_(decode_observations(notes.take(kObservationsNote))),
      names_(rules) {
    ::unlink(notes.path_of(kNoteFile).c_str());  // The environment may have secrets.
    summarise();
    std::string observed;
    for (const Observation& one : observations_)
        if (one.kind == Observation::Kind::print) observed += prints_.emplace_back(one).bytes;
    if (!is_subsequence(output_, observed)) prints_.clear();
    std::ranges::stable_sort(prints_, {}, &Observation::date);
    if (!prints_.empty()) summarise();
}

void MappedRecording::summarise() {
    output_.clear();
    (void)play([this](const Event& event) {
        is_empty_ = false;
        if (event.kind == Event::Kind::print) output_ += event.bytes;
        has_ended_ = has_ended_ || event.kind == Event::Kind::end;
        if (event.makes_durable()) is_output_late_ = output_.empty();
    });
}

Result<void> MappedRecording::check_complete() const {
    if (!is_empty_) return {};
    return fail(Errc::io, "'" + path_ + "' was not written completely: is the file system full?");
}

Result<void> MappedRecording::play(const Sink& sink,
                                   const std::function<void(uint64_t)>& on_date) const {
    auto print = prints_.begin();
    uint64_t events = 0;
    const auto readable = [this](const std::string& text) { return names_.readable(text); };
    const Sink with_prints = [&](const Event& event) {
        const uint64_t date = events++;
        if (event.kind > Event::Kind::content && event.kind < Event::Kind::problem) {
            Event printed{Event::Kind::print};
            for (; print != prints_.end() && print->date <= date; ++print)
                printed.bytes += print->bytes;
            if (!printed.bytes.empty()) sink(printed);
            if (on_date) on_date(date);
        }
        if (event.kind != Event::Kind::print || prints_.empty()) sink(event);
    };
    auto played = play_recording_file(path_, readable, with_prints);
    std::istringstream end(missing_end_);
    if (played) play_recording(end, with_prints);
    return played;
}

sim::SparseBytes MappedRecording::last_image() const {
    sim::SparseBytes image;
    (void)play([&](const Event& event) { apply_to_image(event, image); });
    return image;
}

}  // namespace cinnabar::crash::command
