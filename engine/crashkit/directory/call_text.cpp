#include "crashkit/directory/call_text.hpp"

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <set>
#include <utility>

#include "crashkit/directory/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

struct Wording {
    const char* noun;
    const char* gerund;
};

Wording wording_of(const Recording& recording, const Call& call) {
    switch (call.action) {
        case Call::Action::write: return {"write to ", "writing "};
        case Call::Action::store: return {"store to the mapping of ", "storing to the mapping of "};
        case Call::Action::truncate: return {"truncation of ", "truncating "};
        case Call::Action::allocate: return {"fallocate of ", "fallocate of "};
        case Call::Action::create: return {"creation of ", "creating "};
        case Call::Action::link: return {"link of ", "linking "};
        case Call::Action::rename: return {"rename of ", "renaming "};
        case Call::Action::attributes: return {"change of the attributes of ", ""};
        case Call::Action::remove:
            if (recording.nodes[call.node].kind == Node::Kind::directory)
                return {"rmdir of ", "removing "};
            return {"unlink of ", "unlinking "};
        default: return {"", ""};
    }
}

std::string paths_of(const Call& call) {
    return (call.source.empty() ? "" : in_quotes(call.source) + " to ") + in_quotes(call.path);
}

// Whether one statement of a program may have made both names: they differ only in numbers, or in
// the six last letters, which mkstemp draws.
bool are_alike(const std::string& one_path, const std::string& other_path) {
    constexpr size_t drawn = 6;
    std::string one = last_name_of(one_path), other = last_name_of(other_path);
    const auto is_drawn = [&](const std::string& name) {
        return name.size() > drawn && name.find('.', name.size() - drawn) == name.npos;
    };
    if (is_drawn(one) && is_drawn(other) &&
        one.substr(0, one.size() - drawn) == other.substr(0, other.size() - drawn))
        return true;
    const auto is_number = [](const std::string& name) {
        return std::ranges::all_of(name,
                                   [](unsigned char letter) { return std::isxdigit(letter) != 0; });
    };
    if (is_number(one) && is_number(other) && one.size() == other.size() && one.size() > drawn)
        return true;
    for (std::string* name : {&one, &other})
        std::erase_if(*name, [](unsigned char letter) { return std::isdigit(letter) != 0; });
    return one == other;
}

}  // namespace

std::string directory_name(const Recording& recording, const std::string& path) {
    return (path.empty() ? last_name_of(recording.root) : path) + "/";
}

std::string text_of_call(const Recording& recording, size_t call) {
    const Call& made = recording.calls[call];
    std::string text;
    if (made.action == Call::Action::print)
        text = "the next output";
    else if (made.action != Call::Action::sync && made.action != Call::Action::failure)
        text = wording_of(recording, made).noun + paths_of(made);
    else if (made.node == 0)
        text = made.function;
    else if (recording.nodes[made.node].kind == Node::Kind::directory)
        text = made.function + " of " + in_quotes(directory_name(recording, made.path));
    else
        text = made.function + " of " + paths_of(made);
    return text + " (call " + std::to_string(call + 1) + ")";
}

std::string text_of_time(const Recording& recording, Time time) {
    if (time == time_of(recording.calls.size())) return "the end";
    return (time % 2 == 0 ? "" : "the sync after ") + text_of_call(recording, time / 2);
}

explain::Description describe_change(const Recording& recording, size_t change) {
    const Change& made = recording.changes[change];
    std::string part;
    if (made.kind == Change::Kind::sector)
        part = "the sector at " + std::to_string(made.position * recording.store.sector_bytes());
    else if (made.kind != Change::Kind::naming)
        part = "the size " + std::to_string(made.position);
    return {text_of_call(recording, made.call), part};
}

std::string_view line_printed_by(const Recording& recording, size_t call) {
    const uint64_t begin = call == 0 ? 0 : recording.calls[call - 1].printed;
    const auto line =
        std::string_view(recording.output).substr(begin, recording.calls[call].printed - begin);
    return line.substr(0, line.find('\n'));
}

std::string failure_text(const std::string& function, int error) {
    return "failed " + function +
           (error == EIO      ? " (EIO)"
            : error == ENOSPC ? " (ENOSPC)"
                              : " (EDQUOT)");
}

std::string pattern_of(const std::string& path) {
    std::string pattern, word;
    for (const char letter : path + '/') {
        if (std::isalnum(static_cast<unsigned char>(letter)) != 0) {
            word += letter;
            continue;
        }
        if (word.find_first_not_of("0123456789abcdefABCDEF") == word.npos) word.clear();
        std::erase_if(word, [](unsigned char one) { return std::isdigit(one) != 0; });
        pattern += std::exchange(word, "") + letter;
    }
    return pattern;
}

std::string pattern_of(const Call& call) {
    return std::to_string(static_cast<int>(call.action)) + " " + std::to_string(call.site) + " " +
           pattern_of(call.path);
}

SyncFix fix_for(const Recording& recording, size_t change) {
    const Call& lost = recording.calls[recording.changes[change].call];
    const bool is_naming = recording.changes[change].kind == Change::Kind::naming;
    SyncFix fix;
    std::set<std::string> paths;
    for (size_t index = 0; index < recording.changes.size(); ++index) {
        const Change& made = recording.changes[index];
        const Call& call = recording.calls[made.call];
        // One sync follows a whole series of writes to a file.
        if (index + 1 < recording.changes.size()) {
            const Change& next = recording.changes[index + 1];
            if (!is_naming && next.call <= made.call + 1 && next.node == made.node &&
                recording.calls[next.call].action == call.action)
                continue;
        }
        if (call.action != lost.action || !are_alike(call.path, lost.path)) continue;
        const NodeId node = is_naming ? recording.naming(made).names.back().first.first : made.node;
        fix.syncs.push_back({Sync::Kind::file, time_of(made.call) + 1, index + 1, node});
        paths.insert(call.path);
    }
    const std::string& name = lost.path.starts_with('/') ? lost.source : lost.path;
    fix.text = "an fsync of " +
               in_quotes(is_naming ? directory_name(recording, parent_of(name)) : lost.path) +
               " after " + wording_of(recording, lost).gerund + (is_naming ? paths_of(lost) : "it");
    if (paths.size() > 1)
        fix.text +=
            " (and likewise for " + std::to_string(paths.size() - 1) + " more with such a name)";
    return fix;
}

}  // namespace cinnabar::crash::directory
