// What the program says: data on stdout, talk on stderr, and under --json nothing but JSON on
// stdout, an error included. Keys of JSON carry their units; every document has "schema": 1.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "cinnabar/log.hpp"
#include "exit_code.hpp"

namespace cinnabar::tool {

using Json = nlohmann::ordered_json;

// A document to fill.
Json document();
// One about an open log: "emulated" says whether its medium is what it is treated as.
Json document(const Log& log);
// The sentence, labelled where the log's medium is emulated or may be volatile.
std::string labelled(const Log& log, const std::string& sentence);
// The label alone, for verbs that end without a sentence.
void say_if_emulated(const Log& log);
// The same for a pool that is not open. Returns whether it may be volatile.
bool say_if_volatile(const std::string& pool);
// Remarks on stderr if both files exist and one device holds them.
void say_if_on_one_device(const std::string& pool, const std::string& mirror);
// Adds the keys "mirror" and "mirror_error".
void put_mirror(Json& json, const Log& log);

// LSNs and byte counts as people and JSON see them.
Json json_of(const Damage& damage);
std::string text_of(const Damage& damage);
std::string text_of(const Error& error);
const char* writers_text(Writers writers);

// A path, or null if it is empty.
Json json_or_null(const std::string& path);
// The document on one line, without a newline.
std::string line_of(const Json& json);

// Writes to stdout, buffered. A verb ends with finish_output, which says whether all arrived.
void put(std::string_view bytes);
// The line stays whole, because a script may read it also from a terminal.
void put_line(std::string_view text);
// For prose. On a terminal it breaks the lines between words, except those with a command, which
// must survive being copied. A file or a pipe gets all lines whole.
void put_report(const std::string& lines);
// It is SIZE_MAX unless stdout is a terminal.
size_t output_columns();
void put_json(const Json& json);  // one line
// Errors: io (the reader is gone, the disk is full).
Result<void> flush_output();
// Whether a write has failed. Later ones are dropped, so that the output has no hole.
bool has_output_failed();
// Whether stdout is a pipe or a socket that its reader has closed.
bool is_output_closed();

// One line on stderr, which is broken between words on a terminal.
void say(std::string_view text);

// Says the error, on stdout too under --json, and gives the program's exit code. `out` is the
// document that gets the error, with what was done before it.
ExitCode end_with(const Error& error, bool json, Json out = document());
// The end of a verb that did its work: `code` unless stdout failed.
ExitCode end_with(ExitCode code, bool json);
// The end of a verb that changed a log: closes it, and then writes the document or the sentence.
ExitCode close_with(Log& log, bool json, const Json& out, const std::string& sentence);

// "1 record", "2 records".
std::string count_text(uint64_t count, const std::string& what);

}  // namespace cinnabar::tool
