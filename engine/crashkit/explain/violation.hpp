// A violation as text and as JSON.
#pragma once

#include <string>

#include "base/json.hpp"
#include "cinnabar/crash.hpp"
#include "crashkit/explain/order.hpp"

namespace cinnabar::explain {

// Several lines: what, and below it where, how and why.
std::string text_of(const crash::Violation& violation);
// Only those: what a crash left, which calls are to blame, what was tried, how to see it again.
std::string details_of(const crash::Violation& violation);

// The file that was to be kept of a violation, or why there is none.
void note_file(const Result<void>& written, const std::string& path,
               std::string crash::Violation::*file, crash::Violation& violation);

// Something else that a file does not have, and why.
void note(const std::string& not_written, crash::Violation& violation);

// Puts `mark` in the place of each quoted text and its closing quote.
std::string without_quoted(const std::string& text, const char* mark = "");

// Whether what is wrong with two images is said in the same words, but for numbers, words that hold
// a digit, and what is quoted.
bool differ_in_data_alone(const std::string& one, const std::string& other);

// Lines that are lost, or that survived.
std::string or_nothing(const std::string& lines);

// Whether its image is made smaller. Of others `lost` is all that the image misses.
bool is_reducible(crash::ViolationKind kind);
// A hang is left as it was found if its smallest image turns out to be only slow.
bool is_reduced(const crash::Violation& violation);

// It refers to a violation, and to the order that its text was made from.
struct Cause {
    const crash::Violation& violation;
    const Order& order;
};

// Whether they are one cause, seen twice: of the same kind, by the same two calls, and where those
// stored elsewhere, or where no calls are known, in words that differ in data alone; never where no
// image is to blame.
bool is_same_cause(const Cause& one, const Cause& other);

JsonObject json_of(const crash::Violation& violation);

// "1 image", "2 images"
std::string count_text(uint64_t n, const char* what);
std::string recoveries_text(uint64_t n);

}  // namespace cinnabar::explain
