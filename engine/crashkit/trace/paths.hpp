// Operations on absolute paths that contain no links, and on paths relative to a tested directory.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "crashkit/explain/text.hpp"

namespace cinnabar::crash {

// The part of `path` below `root`. It is empty for the root itself.
inline std::optional<std::string> relative_to(std::string_view root, std::string_view path) {
    if (!path.starts_with(root)) return std::nullopt;
    if (path.size() == root.size()) return "";
    if (path[root.size()] != '/') return std::nullopt;
    return std::string(path.substr(root.size() + 1));
}

inline std::string joined(const std::string& parent, const std::string& name) {
    return parent.empty() || name.empty() ? parent + name : parent + "/" + name;
}

inline std::string parent_of(const std::string& path) {
    const size_t slash = path.rfind('/');
    return slash == path.npos ? "" : path.substr(0, slash);
}

inline std::string last_name_of(const std::string& path) {
    return path.substr(path.rfind('/') + 1);
}

// For a report, which is UTF-8, and in which a name must not start a line of its own.
inline std::string in_quotes(std::string_view name) {
    const auto shown = [](const std::string& one) { return one.size() > 1 ? one : printable(one); };
    return "'" + replace_characters(name, shown) + "'";
}

}  // namespace cinnabar::crash
