// The recording that a program has left in a folder of notes, with what its tracer has observed.
// The files are removed with this object.
#pragma once

#include "crashkit/command/mapped/observation.hpp"
#include "crashkit/command/mapped/place_names.hpp"
#include "crashkit/mapped/record/events.hpp"
#include "crashkit/mapped/record/notes.hpp"
#include "crashkit/sim/sparse_bytes.hpp"

namespace cinnabar::crash::command {

class MappedRecording {
  public:
    MappedRecording(const Notes& notes, Rules rules);
    ~MappedRecording() { remove(); }
    MappedRecording(const MappedRecording&) = delete;
    MappedRecording& operator=(const MappedRecording&) = delete;

    void remove() const { ::unlink(path_.c_str()); }
    bool exists() const { return ::access(path_.c_str(), F_OK) == 0; }
    bool has_ended() const { return has_ended_; }
    bool is_output_late() const { return is_output_late_; }
    // Whether the other rules would have given another recording.
    bool depends_on_rules() const {
        return notes_.has(Note::Kind::rules_differ) || names_.depend_on_rules();
    }
    // The lines are in the order in which they count.
    const std::string& output() const { return output_; }
    const NoteList& notes() const { return notes_; }
    const std::vector<Observation>& observations() const { return observations_; }
    Result<void> check_complete() const;

    // `on_date` is called before each event of the running program, with the number of earlier
    // events.
    Result<void> play(const Sink& sink, const std::function<void(uint64_t)>& on_date = {}) const;
    // The file with all of the recorded stores.
    sim::SparseBytes last_image() const;

  private:
    void summarise();

    const NoteList notes_;
    const std::string path_, missing_end_;
    const std::vector<Observation> observations_;
    std::vector<Observation> prints_;  // If there are any, they replace those of the recording.
    std::string output_;
    mutable PlaceNames names_;
    bool is_empty_ = true;
    bool has_ended_ = false;
    bool is_output_late_ = false;  // There was a fence, and no output before the last.
};

}  // namespace cinnabar::crash::command
