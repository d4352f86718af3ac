#include "crashkit/directory/model/call_text.hpp"

#include <cerrno>
#include <set>

#include "crashkit/directory/model/similar_names.hpp"
#include "crashkit/trace/paths.hpp"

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
        case Call::Action::evict: return {"eviction of the failed pages of ", ""};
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

}  // namespace

std::string directory_name(const Recording& recording, const std::string& path) {
    return (path.empty() ? last_name_of(recording.root) : path) + "/";
}

std::string name_of_call(const Recording& recording, const Call& call) {
    if (call.action == Call::Action::print) return "the next output";
    if (call.action != Call::Action::sync && call.action != Call::Action::failure)
        return wording_of(recording, call).noun + paths_of(call);
    if (call.node == 0) return call.function;
    const bool is_directory = recording.nodes[call.node].kind == Node::Kind::directory;
    return call.function + " of " +
           (is_directory ? in_quotes(directory_name(recording, call.path)) : paths_of(call));
}

explain::Phrase phrase_of_call(const Recording& recording, size_t call) {
    return name_of_call(recording, recording.calls[call]) + " (call " +
           explain::Phrase::data(call + 1) + ")";
}

std::string text_of_call(const Recording& recording, size_t call) {
    return phrase_of_call(recording, call).text;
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
    return {phrase_of_call(recording, made.call), part};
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

SyncFix fix_for(const Recording& recording, size_t change) {
    const Call& lost = recording.calls[recording.changes[change].call];
    const bool is_naming = recording.changes[change].kind == Change::Kind::naming;
    const SimilarNames names(recording.calls);
    const std::string pattern = names.pattern_of_name(lost.path);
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
        if (call.action != lost.action || names.pattern_of_name(call.path) != pattern) continue;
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
