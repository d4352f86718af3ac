#include "config.hpp"

#include <toml++/toml.h>

#include <algorithm>
#include <fstream>
#include <sstream>

#include "base/escape.hpp"
#include "grpc_support.hpp"
#include "ipc/session/address.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

constexpr size_t kConfigBytesMax = size_t{1} << 20;
// The parser limits the nesting of values, but recurses for every part of a dotted key.
constexpr std::ptrdiff_t kConfigDotsMax = 4096;

// Reads one table. What is wrong is thrown as the parser's own errors are, with its place.
class Section {
  public:
    Section(const toml::table& table, std::initializer_list<std::string_view> keys)
        : table_(table) {
        std::string known;
        for (const std::string_view key : keys) known.append(known.empty() ? "" : ", ").append(key);
        for (const auto& [key, value] : table)
            if (std::ranges::find(keys, key.str()) == keys.end())
                wrong(key.str(), "is not a known key; choose from: " + known);
    }

    [[noreturn]] void wrong(std::string_view key, const std::string& what) const {
        const toml::node* at = table_.contains(key) ? table_.get(key) : &table_;
        throw toml::parse_error(("'" + std::string(key) + "' " + what).c_str(), at->source());
    }

    // Without `otherwise` it must be there.
    std::string text(std::string_view key, std::optional<std::string> otherwise = {}) const {
        return value(key, std::move(otherwise), "a string, in quotes");
    }
    bool flag(std::string_view key) const { return value<bool>(key, false, "true or false"); }
    uint64_t number(std::string_view key, int64_t least, int64_t most,
                    std::optional<int64_t> otherwise = {}) const {
        const std::string wanted =
            "a whole number from " + std::to_string(least) + " to " + std::to_string(most);
        const int64_t found = value(key, otherwise, wanted);
        if (found < least || found > most) wrong(key, "must be " + wanted);
        return static_cast<uint64_t>(found);
    }
    // Takes a list of strings, or a single one.
    std::vector<std::string> texts(std::string_view key) const {
        const std::string wanted = "a list of strings";
        if (!table_[key].is_array()) return {value<std::string>(key, {}, wanted)};
        std::vector<std::string> all;
        for (const toml::node& one : *table_[key].as_array()) {
            if (!one.is_string()) wrong(key, "must be " + wanted);
            all.push_back(one.ref<std::string>());
        }
        return all;
    }
    // Each entry is an address, or a table with an address and the identity expected there.
    void read_peers(std::string_view key, RpcOptions& calls) const {
        if (!table_.contains(key)) return;
        const std::string wanted = "must be a list of strings, or of {address = ..., expect = ...}";
        if (!table_[key].is_array()) wrong(key, wanted);
        for (const toml::node& one : *table_[key].as_array()) {
            if (one.is_string()) {
                calls.peers.push_back(trimmed(one.ref<std::string>()));
                continue;
            }
            if (!one.is_table()) wrong(key, wanted);
            const Section peer(*one.as_table(), {"address", "expect"});
            calls.peers.push_back(trimmed(peer.text("address")));
            if (const std::string name = trimmed(peer.text("expect", "")); !name.empty())
                calls.peer_identities[calls.peers.back()] = name;
        }
    }
    std::optional<Section> section(std::string_view key,
                                   std::initializer_list<std::string_view> keys) const {
        if (!table_.contains(key)) return {};
        if (!table_[key].is_table()) wrong(key, "must be a table: [" + std::string(key) + "]");
        return Section(*table_[key].as_table(), keys);
    }

  private:
    template <class T>
    T value(std::string_view key, std::optional<T> otherwise, const std::string& wanted) const {
        const bool is_there = table_.contains(key);
        const auto found = is_there ? table_[key].value_exact<T>() : otherwise;
        if (!found) wrong(key, (is_there ? "must be " : "is missing: ") + wanted);
        return *found;
    }

    const toml::table& table_;
};

EtcdOptions etcd_of(const Section& table, const std::filesystem::path& folder) {
    const auto file = [&](std::string_view key) {
        const std::string name = table.text(key, "");
        return name.empty() ? name : (folder / name).string();
    };
    EtcdOptions etcd;
    etcd.endpoints = table.texts("endpoints");
    etcd.prefix = trimmed(table.text("prefix", etcd.prefix));
    etcd.certificates = {file("authority"), file("certificate"), file("key")};
    etcd.timeout =
        std::chrono::milliseconds(table.number("timeout_ms", 1, 600'000, etcd.timeout.count()));
    return etcd;
}

spdlog::level::level_enum log_level_of(const Section& top) {
    const std::string level = trimmed(top.text("log_level", "info"));
    if (level == "info") return spdlog::level::info;
    if (level == "warning") return spdlog::level::warn;
    if (level == "error") return spdlog::level::err;
    top.wrong("log_level", R"(must be "info", "warning" or "error")");
}

// The node would refuse `listen` only after it has begun an incarnation.
void refuse_what_needs_grpc(const Section& top, const ServeConfig& config) {
    const auto check = [&](std::string_view key, const std::string& address) {
        if (ipc::is_direct(address)) return;
        top.wrong(key, ("has the address " + in_quotes(address) + ": it ")
                           .append(kNeedsGrpc)
                           .append(kUseDirectLink));
    };
    check("listen", config.listen);
    for (const std::string& peer : config.calls.peers) check("peers", peer);
    if (config.calls.etcd) top.wrong("etcd", std::string(kNeedsGrpc));
}

std::string fixed_keys_of(toml::table table) {
    table.erase("log_level");
    std::ostringstream text;
    text << table;
    return text.str();
}

ServeConfig config_of(const toml::table& table, const std::filesystem::path& folder) {
    const Section top(table, {"id", "pool", "listen", "peers", "peers_only", "plain_text",
                              "metrics", "emulate", "drain_s", "certificates", "limits", "etcd",
                              "ucx_transports", "health", "log_level"});
    ServeConfig config;
    config.node.id = {top.number("id", 1, NodeId::kWithoutLog - 1)};
    config.pool = folder / top.text("pool");
    config.listen = trimmed(top.text("listen"));
    config.metrics = trimmed(top.text("metrics", ""));
    config.health = trimmed(top.text("health", ""));
    if (config.health == config.metrics && !config.health.empty() && !config.health.ends_with(":0"))
        top.wrong("health", "needs another port than 'metrics'");
    config.log_level = log_level_of(top);
    config.drain = std::chrono::seconds(top.number("drain_s", 0, 86'400, 10));
    const std::string emulate = trimmed(top.text("emulate", "no"));
    if (emulate == "cache_line")
        config.node.log.emulate = Emulate::cache_line;
    else if (emulate == "byte")
        config.node.log.emulate = Emulate::byte;
    else if (emulate != "no")
        top.wrong("emulate", R"(must be "no", "cache_line" or "byte")");
    top.read_peers("peers", config.calls);
    config.calls.peers_only = top.flag("peers_only");
    config.calls.ucx_transports = trimmed(top.text("ucx_transports", ""));
    config.calls.plain_text = top.flag("plain_text");
    if (const auto files =
            top.section("certificates", {"authority", "certificate", "key", "revocation_list"})) {
        config.calls.certificates = {folder / files->text("authority"),
                                     folder / files->text("certificate"),
                                     folder / files->text("key")};
        if (const std::string list = files->text("revocation_list", ""); !list.empty())
            config.calls.revocation_list = folder / list;
    }
    if (config.calls.plain_text == config.calls.certificates.has_value())
        top.wrong("plain_text", "= true, or a [certificates] table: set exactly one of the two");
    if (const auto limits = top.section("limits", {"transactions"}))
        config.node.limits.transactions = limits->number("transactions", 0, INT32_MAX, 0);
    if (const auto etcd = top.section(
            "etcd", {"endpoints", "prefix", "authority", "certificate", "key", "timeout_ms"}))
        config.calls.etcd = etcd_of(*etcd, folder);
    if (!has_grpc()) refuse_what_needs_grpc(top, config);
    config.fixed_keys = fixed_keys_of(table);
    return config;
}

}  // namespace

Result<ServeConfig> read_config(const std::string& path) {
    std::error_code ignored;
    if (!std::filesystem::is_regular_file(path, ignored) || !std::ifstream(path))
        return fail(Errc::not_found, "'" + path + "' is not a readable file");
    std::string text(kConfigBytesMax + 1, 0);
    std::ifstream file(path, std::ios::binary);
    text.resize(static_cast<size_t>(file.read(text.data(), std::ssize(text)).gcount()));
    if (text.size() > kConfigBytesMax || std::ranges::count(text, '.') > kConfigDotsMax)
        return fail(Errc::invalid_argument, "'" + path +
                                                "' is too large or too deeply nested: the "
                                                "limits are 1 MiB and 4096 dots; check the path");
    try {
        return config_of(toml::parse(text, path), std::filesystem::path(path).parent_path());
    } catch (const toml::parse_error& error) {
        return fail(Errc::invalid_argument, path + ":" + std::to_string(error.source().begin.line) +
                                                ": " + std::string(error.description()));
    }
}

}  // namespace cinnabar::tool
