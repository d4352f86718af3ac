#include "old_report.hpp"

#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "cinnabar/crash.hpp"

namespace cinnabar::tool {

namespace {

namespace command = crash::command;

// Every report begins with its schema, followed by the size of what was tested.
bool begins_like_a_report(const std::filesystem::path& path) {
    const std::string empty = crash::Report().json();
    const std::string expected = empty.substr(0, empty.find(':', empty.find(',')));
    std::string found(expected.size(), '\0');
    std::ifstream(path, std::ios::binary).read(found.data(), std::ssize(found));
    return found == expected;
}

bool is_inherited(const std::filesystem::path& path) {
    std::error_code error;
    std::error_code ignored;
    for (std::filesystem::directory_iterator at("/proc/self/fd", error), end; !error && at != end;
         at.increment(error))
        if (std::filesystem::equivalent(at->path(), path, ignored)) return true;
    return false;
}

}  // namespace

void remove_old_report(const command::RunRequest& request) {
    if (request.json_file.empty() || request.json_file == "-" || !request.replay.empty()) return;
    std::error_code error;
    // A link is the user's and stays. The new report is written through it.
    const auto path = std::filesystem::canonical(request.json_file, error);
    if (error || !std::filesystem::is_regular_file(path, error)) return;
    if (std::filesystem::equivalent(path, request.file, error) || is_inherited(path)) return;
    if (!begins_like_a_report(path)) return;
    // A report that may not be overwritten stays, and the run then refuses to start.
    if (::access(path.c_str(), W_OK) != 0) return;
    if (!std::filesystem::remove(path, error)) std::filesystem::resize_file(path, 0, error);
}

}  // namespace cinnabar::tool
