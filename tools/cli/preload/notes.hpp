// What `cinnabar crash run --file` and the library that it preloads leave for each other.
#pragma once

#include <optional>
#include <string>
#include "crashkit/explain/image_file.hpp"

namespace cinnabar::tool {

// The environment of the preloaded library: the file that is mapped, the prefix of the notes below,
// and the unit in which a file on a disk tears.
inline constexpr const char* kFileVariable = "CINNABAR_CRASH_FILE";
inline constexpr const char* kNotesVariable = "CINNABAR_CRASH_NOTES";
inline constexpr const char* kSectorVariable = "CINNABAR_CRASH_SECTOR_BYTES";
// If it is set, the program's own instructions are not traced.
inline constexpr const char* kCallsOnlyVariable = "CINNABAR_CRASH_CALLS_ONLY";

// The standard output of a workload.
inline constexpr const char* kOutputNote = "acknowledged";
// The events of the first program that maps the file. After a failed write it is emptied.
inline constexpr const char* kRecordingNote = "recording";
// That program locks this one until it ends.
inline constexpr const char* kLockNote = "mapped";
// The path of the mapped file, and FileBefore's mark of its content at the first mapping.
inline constexpr const char *kPathNote = "file.txt", *kBeganNote = "began.txt";
// That program's environment, with a zero byte after each variable. It is removed once it is read.
inline constexpr const char* kEnvironmentNote = "environment";
// These exist if another program has mapped the file at the same time, if one has afterwards, and
// if a child of the first has made it durable.
inline constexpr const char* kTogetherNote = "together.txt";
inline constexpr const char* kSecondNote = "second.txt";
inline constexpr const char* kChildNote = "child.txt";
// Why flushes or stores of the program may be missing from the recording.
inline constexpr const char* kUnseenNote = "unseen.txt";
// It exists if a system call has failed with EFAULT while stores were traced.
inline constexpr const char* kFailedCallNote = "failed-call.txt";
// These exist if stores were traced, and if a program with flushes has mapped the file unseen.
inline constexpr const char* kGuardedNote = "guarded.txt";
inline constexpr const char* kUnseenMappingNote = "unseen-mapping.txt";
// These exist if the program has hardware transactions, and if it has made too many stores before
// its first flush for all of them to be traced.
inline constexpr const char* kTransactionsNote = "transactions.txt";
inline constexpr const char* kEarlyStoresNote = "early-stores.txt";
// It exists if a call of libpmem came between traced stores and the program's first flush.
inline constexpr const char* kUnorderedNote = "unordered.txt";
// The files that any process has mapped for writing, with a zero byte after each path.
inline constexpr const char* kMappedFilesNote = "mapped-files";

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
};

}  // namespace cinnabar::tool
