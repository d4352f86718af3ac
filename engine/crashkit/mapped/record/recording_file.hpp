// The file of a recording: a header, and the encoded events. The writer maps it, so that an event
// takes no system call, at which the workload's tracer would stop, and still outlasts a kill.
#pragma once

#include <span>
#include <unordered_map>

#include "crashkit/mapped/record/events.hpp"
#include "crashkit/mapped/record/kept_file.hpp"
#include "crashkit/sim/sparse_bytes.hpp"

namespace cinnabar::crash {

// Other processes read it while the recording goes on.
struct RecordingHeader {
    uint64_t events = 0;         // The complete ones. It is 0 after a failure.
    uint64_t until_durable = 0;  // The count up to the last event that has made something durable.
    uint64_t has_ended = 0;

    static RecordingHeader of(const os::File& file) {
        return file.read_value<RecordingHeader>(0).value_or(RecordingHeader());
    }
};

// One thread at a time. A child of the process must not use it.
class RecordingWriter {
  public:
    explicit RecordingWriter(std::string path) : file_(std::move(path), O_RDWR) {}

    const std::string& path() const { return file_.path(); }
    // These two return false and set errno if they fail. It is EEXIST if the file exists.
    bool create();
    bool append(Event event);
    // Empties the file. Nothing may be appended afterwards.
    void discard();

  private:
    bool map_next_window();

    KeptFile file_;
    RecordingHeader* header_ = nullptr;  // It is in the first window, which stays mapped.
    std::span<char> window_;             // The end of the file.
    size_t window_used_ = 0;
    uint64_t file_bytes_ = 0;
    std::unordered_map<std::string, size_t> text_numbers_;
};

// Applies an event to the content of the tested file, which is empty at first.
void apply_to_image(const Event& event, sim::SparseBytes& image);

// `readable` converts each distinct text of the events. Errors: io.
Result<void> play_recording_file(const std::string& path,
                                 const std::function<std::string(const std::string&)>& readable,
                                 const Sink& sink);

}  // namespace cinnabar::crash
