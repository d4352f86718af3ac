#include "raft_output.hpp"

#include <functional>

#include "base/escape.hpp"
#include "raft/items.hpp"

namespace cinnabar::tool {

namespace {

using RaftItem = raft::Item;

constexpr int kReplaysMax = 100;
constexpr size_t kDataBytesShown = 256;

// Any bytes become printable ASCII, from which they can be restored.
std::string escaped_bytes(std::string_view bytes) {
    return printable(bytes, "\\'");
}

std::string data_text(std::string_view data) {
    return count_text(data.size(), "byte") + " '" + escaped_bytes(data.substr(0, kDataBytesShown)) +
           (data.size() > kDataBytesShown ? "'..." : "'");
}

std::string entries_text(uint64_t first, uint64_t last) {
    if (last < first) return "no entries, next index " + std::to_string(first);
    return "entries " + std::to_string(first) + " to " + std::to_string(last);
}

std::string item_text(const RaftItem& item) {
    const std::string group = "group " + std::to_string(item.group) + ": ";
    const std::string term = std::to_string(item.term);
    switch (item.kind) {
        case RaftItem::Kind::entry:
        case RaftItem::Kind::relocated_entry:
            return group + (item.kind == RaftItem::Kind::entry ? "entry " : "relocated entry ") +
                   std::to_string(item.index) + ", term " + term + ", type " +
                   std::to_string(item.type) + ", " + data_text(item.data);
        case RaftItem::Kind::bounds:
            return group + entries_text(item.index + 1, item.last_index) + ", after term " + term;
        case RaftItem::Kind::value:
            return group + "value '" + escaped_bytes(item.key) + "', " + data_text(item.data);
        case RaftItem::Kind::removal: return group + "removed";
        case RaftItem::Kind::member: break;
    }
    return "member '" + escaped_bytes(item.data) + "'";
}

Json item_json(const RaftItem& item, std::string_view record) {
    Json out;
    switch (item.kind) {
        case RaftItem::Kind::entry:
        case RaftItem::Kind::relocated_entry:
            out = {{"kind", item.kind == RaftItem::Kind::entry ? "entry" : "relocated_entry"},
                   {"group", item.group},
                   {"index", item.index},
                   {"term", item.term},
                   {"type", item.type}};
            break;
        case RaftItem::Kind::value:
            out = {{"kind", "value"}, {"group", item.group}, {"key", escaped_bytes(item.key)}};
            break;
        case RaftItem::Kind::bounds:
            return {{"kind", "bounds"},
                    {"group", item.group},
                    {"first_index", item.index + 1},
                    {"last_index", item.last_index},
                    {"compacted_term", item.term}};
        case RaftItem::Kind::removal: return {{"kind", "removal"}, {"group", item.group}};
        case RaftItem::Kind::member:
            return {{"kind", "member"}, {"member", escaped_bytes(item.data)}};
    }
    out["data_offset_bytes"] = item.data.data() - record.data();
    out["data_bytes"] = item.data.size();
    out["data"] = escaped_bytes(item.data.substr(0, kDataBytesShown));
    return out;
}

Result<void> for_each_item(const Record& record,
                           const std::function<void(const RaftItem&)>& visit) {
    const auto refuse = [&](Errc code, const std::string& what) {
        return fail(Error{code, "the Raft record at LSN " + std::to_string(record.lsn.value) + what,
                          record.lsn, std::nullopt});
    };
    if (record.kind != raft::kRecordVersion)
        return refuse(Errc::unsupported_version, " has the unknown version " +
                                                     std::to_string(record.kind) +
                                                     "; --length-prefixed writes its bytes");
    const std::string_view bytes = as_text(record.payload);
    size_t offset = 0;
    while (const auto item = raft::decode(bytes, offset)) visit(*item);
    if (offset == bytes.size()) return {};
    return refuse(Errc::corrupt, " is malformed from byte " + std::to_string(offset) + " on");
}

}  // namespace

// A writer may release the records that the replay has yet to read. A new one starts after them.
RaftState::RaftState(const PoolOptions& options, const Log& log) : exists_(RaftLog::is_in(log)) {
    if (!exists_) return;
    RaftOptions reading;
    reading.open.read_only = true;
    reading.open.emulate = options.emulate;
    reading.open.lock_timeout = options.lock_timeout();
    for (int replays = 0; replays < kReplaysMax; ++replays) {
        auto groups = RaftLog::open(options.path, reading).and_then([this](const RaftLog& store) {
            member_ = store.member();
            return store.groups();
        });
        error_ = groups ? std::nullopt : std::optional(groups.error());
        if (groups) groups_ = std::move(*groups);
        if (groups || error_->code != Errc::below_low_water) return;
    }
}

Json RaftState::json() const {
    if (!exists_) return {};
    Json out{{"member", json_or_null(escaped_bytes(member_))},
             {"groups", error_ ? Json() : Json::array()},
             {"error", nullptr}};
    for (const RaftGroup& group : groups_)
        out["groups"].push_back({{"group", group.group},
                                 {"first_index", group.first_index},
                                 {"last_index", group.last_index},
                                 {"last_term", group.last_term},
                                 {"live_bytes", group.live_bytes}});
    if (error_) out["error"] = {{"code", name_of(error_->code)}, {"message", error_->message}};
    return out;
}

void RaftState::put_text() const {
    if (!exists_) return;
    if (error_) return put_line("raft      the groups are unknown: " + text_of(*error_));
    put_line("raft      " + (member_.empty() ? "" : "member '" + escaped_bytes(member_) + "', ") +
             count_text(groups_.size(), "group"));
    for (const RaftGroup& group : groups_)
        put_line("group     " + std::to_string(group.group) + ": " +
                 entries_text(group.first_index, group.last_index) + ", last term " +
                 std::to_string(group.last_term) + ", " +
                 count_text(group.live_bytes, "live byte"));
}

ExitCode RaftState::exit_code() const {
    const bool is_loss = error_ && (error_->code == Errc::corrupt || error_->code == Errc::gap);
    return is_loss ? exit_code_of(error_->code) : ExitCode::ok;
}

bool is_raft_stream(const Log& log, const std::string& stream) {
    return stream == raft::kStreamName && RaftLog::is_in(log);
}

Result<void> put_raft_lines(const Record& record) {
    const std::string lsn = "LSN " + std::to_string(record.lsn.value) + "  ";
    return for_each_item(record, [&](const RaftItem& item) { put_line(lsn + item_text(item)); });
}

Result<void> add_raft_items(const Record& record, Json& out) {
    Json items = Json::array();
    Result<void> done = for_each_item(record, [&](const RaftItem& item) {
        items.push_back(item_json(item, as_text(record.payload)));
    });
    out["raft_items"] = std::move(items);
    if (!done) out["raft_error"] = name_of(done.error().code);
    return done;
}

}  // namespace cinnabar::tool
