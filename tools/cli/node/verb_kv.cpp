// cinnabar kv: reads, exports and imports the key-value stores of a pool, without their program.
#include <unistd.h>

#include <memory>

#include "base/coding.hpp"
#include "base/escape.hpp"
#include "kv_text.hpp"
#include "node_verbs.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "record_input.hpp"
#include "services/key_value/stored/store_import.hpp"

namespace cinnabar::tool {

namespace {

using services::ParticipantKind;
using services::StoredRows;

// An option whose value may be the empty key.
struct KeyOption {
    std::string text;
    const CLI::Option* option = nullptr;

    Result<std::optional<std::string>> decode(KeyFormat format) const {
        if (option->count() == 0) return std::nullopt;
        auto key = decode_key(text, format);
        if (key) return std::move(*key);
        return fail(key.error().code, "'" + printable(text) + "' " + key.error().message);
    }
};

std::string without_closing_brace(const Json& head) {
    std::string text = line_of(head);
    text.pop_back();
    return text;
}

void say_if_in_doubt(const StoredRows& store) {
    if (store.in_doubt.empty()) return;
    say("store '" + store.name + "' has " + count_text(store.in_doubt.size(), "transaction") +
        " in doubt, whose writes are not shown; cinnabar txn list has the details");
}

// Returns the number of rows.
Result<uint64_t> read_rows(RecordInput& input, services::StoreImport& import) {
    for (uint64_t rows = 0;;) {
        const auto line = input.next();
        if (!line) return fail(line.error());
        if (!*line) return rows;
        Result<void> done;
        if (!(*line)->is_last)
            done = fail(Errc::record_too_large, "it is longer than any row: write one row a line");
        else if (const auto row = parse_json_row(as_text((*line)->bytes)); !row)
            done = fail(row.error());
        else if (*row)
            done = import.put((*row)->key, (*row)->value).map([&] { ++rows; });
        if (!done)
            return fail(done.error().code, "line " + std::to_string(input.record_number()) +
                                               " of " + input.name() + ": " + done.error().message);
    }
}

struct Kv {
    PoolOptions pool;
    std::optional<std::string> store;
    KeyOption key, prefix, from, to;
    KeyFormat key_format = KeyFormat::text;
    uint64_t limit = UINT64_MAX;
    bool reverse = false;
    std::string file = "-";
    std::optional<uint64_t> node_id;
    bool restored = false;
    Json out = document();  // It has the labels of the medium once the pool is open.

    // An open can meet a writer that has not recovered the log yet. A second one waits for that.
    Result<Log> open_to_read() {
        auto log = pool.open(true);
        if (log && log->report().has_writer)
            log = Log::open(pool.path, {.read_only = true,
                                        .emulate = pool.emulate,
                                        .modelled = {},
                                        .lock_timeout = pool.lock_timeout(),
                                        .on_low_space = {}})
                      .map_error(with_lock_timeout);
        if (!log) return log;
        out = document(*log);
        say_if_emulated(*log);
        return log;
    }

    Result<StoredRows> read() {
        auto rows = open_to_read().and_then(
            [this](Log log) { return services::read_store(std::move(log), pool.path, store); });
        if (rows) say_if_in_doubt(*rows);
        return rows;
    }

    Result<void> list() {
        const auto all = open_to_read().and_then(
            [this](Log log) { return services::read_stores(std::move(log), pool.path); });
        if (!all) return fail(all.error());
        out["stores"] = out["other_participants"] = Json::array();
        for (const StoredRows& one : *all) {
            if (one.kind == ParticipantKind::other) {
                out["other_participants"].push_back(one.name);
                continue;
            }
            say_if_in_doubt(one);
            const bool has_records = one.kind == ParticipantKind::store;
            out["stores"].push_back({{"name", one.name},
                                     {"rows", one.tree->rows()},
                                     {"bytes", one.tree->bytes()},
                                     {"in_doubt", one.in_doubt.size()},
                                     {"has_records", has_records}});
            if (!pool.json)
                put_line(one.name + ": " + count_text(one.tree->rows(), "row") + ", " +
                         count_text(one.tree->bytes(), "byte") +
                         (has_records ? "" : " (it has no records, and may be no store)"));
        }
        if (pool.json)
            put(inert_json(line_of(out)) + "\n");
        else if (out["stores"].empty())
            say("the pool has no key-value store");
        return {};
    }

    Result<void> get() {
        const auto decoded = key.decode(key_format);
        if (!decoded) return fail(decoded.error());
        const std::string wanted = decoded->value_or("");
        const auto rows = read();
        if (!rows) return fail(rows.error());
        const services::Row* const row = services::find_row(rows->tree->root(), wanted);
        if (row == nullptr)
            return fail(Errc::not_found,
                        "store '" + rows->name + "' has no key '" + printable(wanted, "\\") + "'");
        if (pool.json) {
            put_json_row(without_closing_brace(out), row->key(), row->value());
        } else if (::isatty(STDOUT_FILENO) == 0) {
            put(row->value());
        } else {
            put_escaped(row->value(), Layout::kept);
            if (!row->value().ends_with('\n')) put("\n");
        }
        return {};
    }

    Result<KeyRange> range() const {
        const auto start = prefix.decode(key_format);
        const auto first = from.decode(key_format);
        const auto end = to.decode(key_format);
        for (const auto* one : {&start, &first, &end})
            if (!*one) return fail(one->error());
        if (*first && *end && **first > **end)
            return fail(Errc::invalid_argument,
                        "--from is greater than --to: give the smaller key first, also with "
                        "--reverse");
        KeyRange keys = KeyRange::with_prefix(start->value_or(""));
        keys.begin = std::max(keys.begin, first->value_or(""));
        if (*end && (!keys.end || **end < *keys.end)) keys.end = *end;
        return keys;
    }

    template <class Print>
    Result<void> print_rows(const KeyRange& keys, const Print& print) {
        return read().map([&](const StoredRows& rows) {
            services::TreeCursor cursor(rows.tree->root(), keys, reverse);
            for (uint64_t left = limit; left > 0 && cursor.row() && !has_output_failed(); --left) {
                print(cursor.row()->key(), cursor.row()->value());
                cursor.advance();
            }
        });
    }

    Result<void> scan() {
        const auto keys = range();
        if (!keys) return fail(keys.error());
        std::string head;
        return print_rows(*keys, [&](std::string_view row_key, std::string_view value) {
            if (head.empty()) head = without_closing_brace(out);
            if (pool.json) return put_json_row(head, row_key, value);
            put_escaped(row_key);
            put("\t");
            put_escaped(value);
            put("\n");
        });
    }

    Result<void> export_rows() {
        const std::string head = without_closing_brace(document());
        return print_rows(KeyRange::all(), [&](std::string_view row_key, std::string_view value) {
            put_json_row(head, row_key, value);
        });
    }

    Result<void> import_rows() {
        // JSON takes up to six bytes for one of the longest value.
        constexpr uint64_t kLineBytesMax = uint64_t{400} << 20;
        auto input = RecordInput::open(file, Framing::lines, kLineBytesMax);
        if (!input) return fail(std::move(input.error()));
        auto log = pool.open(false);
        if (!log) return fail(std::move(log.error()));
        out = document(*log);
        say_if_emulated(*log);
        const auto id = node_id ? std::optional(NodeId{*node_id}) : std::nullopt;
        auto import =
            services::StoreImport::begin(std::move(*log), {pool.path, store, id, restored, say});
        if (!import) return fail(std::move(import.error()));
        const StoredRows& target = import->store();
        const uint64_t rows_before = target.tree->rows();
        const auto rows = read_rows(*input, *import);
        if (!rows)
            return fail(rows.error().code, rows.error().message + services::kNothingImported);
        if (auto done = import->commit(); !done) return done;

        const uint64_t replaced = *rows - (target.tree->rows() - rows_before);
        out.update({{"store", target.name},
                    {"node", text_of(import->node())},
                    {"created", import->creates_store()},
                    {"imported_rows", *rows},
                    {"replaced_rows", replaced},
                    {"rows", target.tree->rows()},
                    {"bytes", target.tree->bytes()}});
        if (pool.json)
            put(inert_json(line_of(out)) + "\n");
        else
            say("imported " + count_text(*rows, "row") + " into " +
                (import->creates_store() ? "the new store '" : "store '") + target.name +
                "' of node " + text_of(import->node()) + ", replacing " + std::to_string(replaced) +
                "; it has " + count_text(target.tree->rows(), "row"));
        return {};
    }
};

constexpr const char* kRowsFooter =
    "Each line is a JSON object with the strings \"key\" and \"value\". Bytes that are not text "
    "are in\n\"key_base64\" or \"value_base64\" instead.\n";

}  // namespace

void add_kv(CLI::App& program, Chosen& chosen) {
    const std::map<std::string, KeyFormat> formats = {
        {"text", KeyFormat::text}, {"escaped", KeyFormat::escaped}, {"base64", KeyFormat::base64}};
    auto* group =
        program.add_subcommand("kv", "Read, export and import the key-value stores of a pool");
    group->require_subcommand(1);
    auto kv = std::make_shared<Kv>();
    const auto add = [&](const char* name, Result<void> (Kv::*verb)(), const char* help) {
        CLI::App* app = group->add_subcommand(name, help);
        add_pool_options(*app, kv->pool);
        run_when_chosen(*app, chosen, [kv, verb] {
            const Result<void> done = (*kv.*verb)();
            return done ? end_with(ExitCode::ok, kv->pool.json)
                        : end_with(done.error(), kv->pool.json, kv->out);
        });
        return app;
    };
    add("list", &Kv::list, "List the stores, with their rows and bytes; works beside a writer");
    auto* get = add("get", &Kv::get, "Write the value of a key; works beside a writer");
    auto* scan = add("scan", &Kv::scan, "Write the rows of a range of keys; works beside a writer");
    auto* exporting =
        add("export", &Kv::export_rows, "Write all rows as JSON Lines; works beside a writer");
    auto* importing = add("import", &Kv::import_rows,
                          "Add rows from JSON Lines to a store: all of them, or none");
    for (auto* app : {get, scan, exporting, importing})
        app->add_option("--store", kv->store,
                        app == importing
                            ? "The store; it is created if it is missing [the only one]"
                            : "The store [the only one]")
            ->check(not_empty())
            ->type_name("NAME");
    const auto add_key = [](CLI::App* app, const char* name, KeyOption& key, const char* help) {
        CLI::Option* option = app->add_option(name, key.text, help)->type_name("KEY");
        key.option = option;
        return option;
    };
    add_key(get, "key", kv->key, "The key; the exit code is 2 if the store lacks it")->required();
    add_key(scan, "--prefix", kv->prefix, "Only keys that begin with these bytes");
    add_key(scan, "--from", kv->from, "Only this key and greater ones");
    add_key(scan, "--to", kv->to, "Only keys that are less than this one");
    scan->add_option("--limit", kv->limit, "Stop after this many rows")
        ->check(number_from(0))
        ->type_name("N");
    scan->add_flag("--reverse", kv->reverse, "Begin with the greatest key of the same range");
    for (auto* app : {get, scan})
        app->add_option("--key-format", kv->key_format,
                        "How each KEY is given; 'escaped' is the form that scan writes [text]")
            ->transform(one_of(formats))
            ->type_name("text|escaped|base64");
    importing->add_option("file", kv->file, "The rows [standard input]")->type_name("FILE");
    importing
        ->add_option("--node-id", kv->node_id,
                     "The id that the program gives its node, if no node has opened the pool [1]")
        ->check(number_between(1, NodeId::kWithoutLog - 1))
        ->type_name("N");
    importing->add_flag("--restored", kv->restored,
                        "The pool was restored from a backup and has not been opened since");
    get->footer("A file or a pipe gets the value unchanged. A terminal gets it escaped.\n");
    scan->footer(
        "Each line has a key, a tab and a value. Control characters, backslashes and bytes that\n"
        "are not UTF-8 are written as \\x1b.\n");
    exporting->footer(kRowsFooter);
    importing->footer(std::string(kRowsFooter) +
                      "\nA row replaces one with the same key, and the other rows stay. The pool "
                      "must have no\nwriter, and needs room for two copies of the store.\n");
}

}  // namespace cinnabar::tool
