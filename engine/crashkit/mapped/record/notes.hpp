// What `cinnabar crash run --file` and the library that it preloads leave for each other.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "crashkit/explain/image_file.hpp"
#include "crashkit/search/fields.hpp"

namespace cinnabar::crash {

// The environment of the preloaded library: the file that is mapped, the prefix of the notes below,
// and the unit in which a file on a disk tears.
inline constexpr const char* kFileVariable = "CINNABAR_CRASH_FILE";
inline constexpr const char* kNotesVariable = "CINNABAR_CRASH_NOTES";
inline constexpr const char* kSectorVariable = "CINNABAR_CRASH_SECTOR_BYTES";
// If it is set, the program's own instructions are not traced.
inline constexpr const char* kCallsOnlyVariable = "CINNABAR_CRASH_CALLS_ONLY";

// Release 0.5.0 took fewer calls for fences, left a static libpmem to use msync, and named lines in
// the standard libraries of Go and Rust. A replay token describes a recording, so the tokens of
// that release need its rules.
enum class Rules : uint8_t { first, current };
// If it is set, the preloaded library follows the first rules.
inline constexpr const char* kFirstRulesVariable = "CINNABAR_CRASH_FIRST_RULES";

// The standard output of a workload.
inline constexpr const char* kOutputNote = "acknowledged";
// The events of the first program that maps the file. After a failed write it is emptied.
inline constexpr const char* kRecordingNote = "recording";
// That program locks this one until it ends.
inline constexpr const char* kLockNote = "mapped";
// Every process appends its Notes to this file.
inline constexpr const char* kNoteFile = "notes";

// What a process has to say beside the recording. It may not have one, or may have failed to write
// it.
struct Note {
    enum class Kind : uint8_t {
        // Of the program that is recorded.
        path,         // That of the mapped file.
        began_with,   // FileBefore's mark of the file's content at the first mapping.
        environment,  // A zero byte follows each variable.
        // Of its tracer of instructions.
        guarded,         // Stores were traced.
        unseen,          // Why flushes or stores may be missing from the recording.
        unseen_mapping,  // A program with flushes has mapped the file by its own system call.
        late_mapping,    // So has one whose only such instructions are non-temporal stores.
        failed_call,     // A system call has failed with EFAULT while stores were traced.
        transactions,    // The program has hardware transactions.
        early_stores,    // There were too many stores before its first flush to trace them all.
        unordered,       // A call of libpmem came between traced stores and its first flush.
        // Of any process.
        rules_differ,  // It has done something that release 0.5.0 traced differently.
        mapped_file,   // It has mapped this path for writing.
        together,      // It has mapped the tested file at the same time as the recorded program.
        second,        // It has done so afterwards.
        child,         // It is a child of that program, and has made the file durable.
        segmentation_fault,  // A process has died of SIGSEGV.
        interrupted_wait,    // The tracer may have changed how a signal ends its waits.
    };

    Kind kind = Kind::path;
    std::string text = {};
};

void each_field(Note& value, auto& each) {
    each(value.kind, value.text);
}

struct Notes {
    std::string prefix;  // A folder, a slash, and perhaps the start of a name.

    std::string path_of(const char* name) const { return prefix + name; }
    // It returns nothing if there is no such note.
    std::optional<std::string> read(const char* name) const {
        return explain::read_file(os::File::open_quietly(path_of(name)));
    }
    // Reads a note, and removes it.
    std::string take(const char* name) const {
        std::string text = read(name).value_or("");
        ::unlink(path_of(name).c_str());
        return text;
    }
    void write(const char* name, const std::string& text = "") const {
        (void)explain::write_file(path_of(name), std::as_bytes(std::span(text)), 0666);
    }
    // One write appends it, so the notes of two processes do not mix. Its last byte marks it as
    // whole.
    void add(const Note& note) const {
        const std::string bytes = packed(note, true);
        const os::Descriptor file(
            ::open(path_of(kNoteFile).c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600));
        std::ignore = ::write(file.get(), bytes.data(), bytes.size());
    }
};

// The notes that have been added so far.
class NoteList {
  public:
    explicit NoteList(const Notes& notes) {
        const std::string bytes = notes.read(kNoteFile).value_or("");
        FieldReader reader{bytes};
        for (auto note = reader.next<Note>(); reader.next<bool>(); note = reader.next<Note>())
            texts_[note.kind].push_back(std::move(note.text));
    }

    bool has(Note::Kind kind) const { return texts_.contains(kind); }
    std::vector<std::string> all(Note::Kind kind) const {
        return has(kind) ? texts_.at(kind) : std::vector<std::string>();
    }
    // It is empty if there is no such note.
    std::string last(Note::Kind kind) const { return has(kind) ? texts_.at(kind).back() : ""; }

  private:
    std::map<Note::Kind, std::vector<std::string>> texts_;
};

}  // namespace cinnabar::crash
