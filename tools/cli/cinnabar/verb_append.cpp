// cinnabar append POOL --stream S [FILE]: appends the records of a file or the standard input.
#include <algorithm>
#include <charconv>
#include <memory>
#include <optional>
#include <utility>

#include "names.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "record_input.hpp"

namespace cinnabar::tool {

namespace {

struct AppendVerb {
    PoolOptions pool;
    std::string stream;
    std::string file = "-";
    std::optional<std::string> service;
    bool length_prefixed = false;
    bool whole = false;
    bool atomic = false;
    bool ack = false;
    std::optional<uint64_t> force;

    // 0: one force at the end.
    uint64_t records_per_force() const { return force.value_or(atomic ? 0 : 1); }
    // A single record is atomic without a batch.
    bool has_batches() const { return atomic && !whole && records_per_force() != 1; }
    Framing framing() const {
        if (whole) return Framing::whole;
        return length_prefixed ? Framing::length_prefixed : Framing::lines;
    }
};

uint64_t size_limit_of(const Log& log) {
    return std::max(log.pool_bytes(), log.max_pool_bytes());
}

// The records of an atomic batch, gathered in memory.
class Batch {
  public:
    void add(const Piece& piece) {
        bytes_.insert(bytes_.end(), piece.bytes.begin(), piece.bytes.end());
        if (piece.is_last) ends_.push_back(bytes_.size());
    }

    size_t size() const { return ends_.size(); }
    // Of the record whose last piece has not come.
    size_t open_bytes() const { return bytes_.size() - (ends_.empty() ? 0 : ends_.back()); }
    // A lower bound of the log space that it takes.
    uint64_t log_bytes() const { return bytes_.size() + size() * kHeaderBytes; }

    std::vector<Bytes> records() const {
        std::vector<Bytes> records;
        records.reserve(size());
        for (size_t begin = 0; const size_t end : ends_) {
            records.push_back(Bytes(bytes_).subspan(begin, end - begin));
            begin = end;
        }
        return records;
    }

  private:
    static constexpr uint64_t kHeaderBytes = 32;

    std::vector<std::byte> bytes_;
    std::vector<size_t> ends_;
};

// Appends and keeps account of what is durable.
class Appender {
  public:
    Appender(const Log& log, Stream stream, ServiceId service, const AppendVerb& verb)
        : log_(log), stream_(std::move(stream)), service_(service), verb_(verb) {}

    // The record exists once its last piece was appended.
    Result<void> append(const Piece& piece) {
        const uint64_t group = verb_.records_per_force();
        const bool forced = group != 0 && (records_ + 1) % group == 0;
        const AppendOptions options{.durability = forced ? Durability::forced : Durability::lazy,
                                    .service = service_};
        record_bytes_ += piece.bytes.size();
        if (writer_ || !piece.is_last) {
            if (auto done = write(piece.bytes, options); !done || !piece.is_last) return done;
        }
        auto lsn = writer_ ? writer_->finish() : stream_.append(piece.bytes, options);
        writer_.reset();
        if (!lsn) return fail(std::move(lsn.error()));
        count(*lsn, std::exchange(record_bytes_, 0));
        unforced_ = !forced;
        return {};
    }

    Result<void> append(const Batch& batch) {
        const std::vector<Bytes> records = batch.records();
        std::vector<Lsn> lsns(records.size());
        auto last = stream_.append_batch(records, {.service = service_, .atomic = true}, lsns);
        if (!last) return fail(std::move(last.error()));
        for (size_t i = 0; i < records.size(); ++i) count(lsns[i], records[i].size());
        return {};
    }

    // Keeps an endless input from taking all memory.
    Result<void> check_fits(const Batch& batch) const {
        const uint64_t limit = size_limit_of(log_);
        if (batch.log_bytes() <= limit) return {};
        return fail(Errc::full, "the batch is larger than the pool's limit of " + size_text(limit));
    }

    // Discards a record whose last piece has not come.
    void abandon() { writer_.reset(); }

    // Makes durable what is not yet.
    Result<void> force() {
        if (!unforced_) return {};
        if (auto forced = stream_.force(last_); !forced) return forced;
        unforced_ = false;
        return {};
    }

    // Tells of what is durable and was not told of. Errors: io, of the standard output.
    Result<void> acknowledge() {
        if (unforced_ || waiting_.empty()) return {};
        for (const Lsn lsn : waiting_) {
            if (verb_.pool.json) {
                Json out = document(log_);
                out["acknowledged_lsn"] = lsn.value;
                put_json(out);
            } else {
                put_line(std::to_string(lsn.value));
            }
        }
        waiting_.clear();
        return flush_output();
    }

    uint64_t records() const { return records_; }
    Json summary() const {
        Json out = document(log_);
        out["stream"] = stream_.name();
        out["records"] = records_;
        out["payload_bytes"] = bytes_;
        out["first_lsn"] = records_ == 0 ? Json() : Json(first_.value);
        out["last_lsn"] = records_ == 0 ? Json() : Json(last_.value);
        out["durable_lsn"] = stream_.durable().value;
        return out;
    }
    std::string sentence() const {
        std::string text = "appended " + count_text(records_, "record") + ", " + size_text(bytes_) +
                           ", to stream '" + stream_.name() + "'";
        if (records_ != 0)
            text += ", LSN " + std::to_string(first_.value) + " to " + std::to_string(last_.value);
        return labelled(log_, text);
    }

  private:
    Result<void> write(Bytes bytes, const AppendOptions& options) {
        if (!writer_) {
            auto begun = stream_.begin_record(options);
            if (!begun) return fail(std::move(begun.error()));
            writer_ = std::move(*begun);
        }
        return writer_->write(bytes);
    }

    void count(Lsn lsn, uint64_t bytes) {
        if (records_ == 0) first_ = lsn;
        last_ = lsn;
        ++records_;
        bytes_ += bytes;
        if (verb_.ack) waiting_.push_back(lsn);
    }

    const Log& log_;
    Stream stream_;
    const ServiceId service_;
    const AppendVerb& verb_;
    std::optional<RecordWriter> writer_;  // of a record that comes in several pieces
    uint64_t record_bytes_ = 0;           // of that record, so far
    uint64_t records_ = 0;
    uint64_t bytes_ = 0;
    Lsn first_, last_;
    bool unforced_ = false;
    std::vector<Lsn> waiting_;  // appended, not yet acknowledged
};

const char* outcome_of(const Error& error) {
    const bool unknown = error.code == Errc::io || error.code == Errc::failed;
    return unknown ? "may or may not be in the log: " : "was not appended: ";
}

Error not_appended(const RecordInput& input, Error error) {
    error.message = "record " + std::to_string(input.record_number()) + " of " + input.name() +
                    ", starting at byte " + std::to_string(input.record_offset_bytes()) + ", " +
                    outcome_of(error) + error.message;
    return error;
}

// The records are in the log and stay there; only who waits for them was not told.
Error not_acknowledged(const RecordInput& input, uint64_t records, Error error) {
    error.message += "; record " + std::to_string(records) + " of " + input.name() +
                     " and all earlier records are appended and durable: resume with record " +
                     std::to_string(records + 1) + ", starting at byte " +
                     std::to_string(input.next_offset_bytes());
    return error;
}

// Passes each piece of the next record to `take`. Returns false at the end of the input.
template <class Take>
Result<bool> read_record(RecordInput& input, const Take& take) {
    auto first = input.next();
    if (!first) return fail(std::move(first.error()));
    if (!*first) return false;
    for (Result<Piece> piece = **first;; piece = input.next_piece()) {
        if (!piece) return fail(std::move(piece.error()));
        if (auto done = take(*piece); !done)
            return fail(not_appended(input, std::move(done.error())));
        if (piece->is_last) return true;
    }
}

// Each of these two appends the next part of the input. It returns false at the end.
Result<bool> append_record(RecordInput& input, Appender& to) {
    return read_record(input, [&](const Piece& piece) { return to.append(piece); });
}

Result<bool> append_batch(RecordInput& input, Appender& to, uint64_t records_max) {
    const std::string name = "the batch that begins with record " +
                             std::to_string(to.records() + 1) + " of " + input.name() +
                             ", at byte " + std::to_string(input.next_offset_bytes()) + ", ";
    Batch batch;
    const auto gather = [&](const Piece& piece) -> Result<void> {
        if (piece.bytes.empty() && batch.open_bytes() == 0)
            return fail(Errc::invalid_argument, "it is empty");
        batch.add(piece);
        return to.check_fits(batch);
    };
    Result<bool> more = true;
    while (more && *more && (records_max == 0 || batch.size() < records_max))
        more = read_record(input, gather);
    if (!more) more.error().message += "; nothing of " + name + "was appended";
    if (!more || batch.size() == 0) return more;
    auto done = to.append(batch);
    if (done) return more;
    done.error().message = name + outcome_of(done.error()) + done.error().message;
    return fail(std::move(done.error()));
}

Result<void> append_all(const AppendVerb& verb, RecordInput& input, Appender& to) {
    for (;;) {
        auto more = verb.has_batches() ? append_batch(input, to, verb.records_per_force())
                                       : append_record(input, to);
        if (!more) return fail(std::move(more.error()));
        if (auto told = to.acknowledge(); !told)
            return fail(not_acknowledged(input, to.records(), std::move(told.error())));
        if (!*more) return {};
    }
}

// Makes durable what was appended, also before an error, and tells who waits for it.
Result<void> settle(Appender& appender, Result<void> done) {
    appender.abandon();
    if (auto forced = appender.force(); done && !forced) {
        forced.error().message += "; records appended since the last force may not be durable";
        done = forced;
    }
    if (auto told = appender.acknowledge(); done && !told) {
        told.error().message += "; all records were appended and are durable";
        done = told;
    }
    return done;
}

// What was appended before an error stays appended, and is told of.
ExitCode finish(const AppendVerb& verb, Log& log, Appender& appender, Result<void> done) {
    const bool json = verb.pool.json;
    done = settle(appender, std::move(done));
    const Json summary = appender.summary();
    const std::string sentence = appender.sentence();
    std::string hint;  // while the log is open and can be asked
    if (!done && done.error().code == Errc::full)
        hint = how_to_make_room(log, verb.pool.path, verb.stream);
    if (auto closed = log.close(); done && !closed) done = closed;
    if (done && json) put_json(summary);
    if (done) done = flush_output();
    if (done ? !json : appender.records() != 0) say(sentence);
    if (done) return ExitCode::ok;
    const ExitCode code = end_with(done.error(), json, summary);
    if (!hint.empty()) say(hint);
    return code;
}

ExitCode append(const AppendVerb& verb) {
    const bool json = verb.pool.json;
    auto log = verb.pool.open(false);
    if (!log) return end_with(log.error(), json);
    auto stream = find_stream(*log, verb.stream);
    if (!stream) return end_with(stream.error(), json);
    if (auto free = check_not_of_node(*log, verb.stream); !free)
        return end_with(free.error(), json);
    ServiceId service;
    if (verb.service) {
        auto found = find_service_of(*log, verb.stream, *verb.service);
        if (!found) return end_with(found.error(), json);
        service = found->service;
    }
    auto input = RecordInput::open(verb.file, verb.framing(), stream->record_bytes_max());
    if (!input) return end_with(input.error(), json);
    input->limit_length(size_limit_of(*log));
    Appender appender(*log, std::move(*stream), service, verb);
    auto done = append_all(verb, *input, appender);
    return finish(verb, *log, appender, std::move(done));
}

uint64_t parse_force(const std::string& text) {
    if (text == "every") return 1;
    if (text == "end") return 0;
    uint64_t number = 0;
    const char* end = text.data() + text.size();
    const auto [rest, problem] = std::from_chars(text.data(), end, number);
    if (problem != std::errc() || rest != end || number == 0)
        throw CLI::ValidationError("--force",
                                   "'" + text + "' is not 'every', 'end' or a positive number");
    return number;
}

}  // namespace

void add_append(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "append", "Append the records of a file; a record may be as large as the free space");
    auto verb = std::make_shared<AppendVerb>();
    add_pool_options(*app, verb->pool);
    app->add_option("file", verb->file, "Input file; '-' or omitted: standard input")
        ->type_name("FILE");
    app->add_option("--stream", verb->stream, "The stream to append to")
        ->required()
        ->type_name("NAME");
    app->add_option_function<std::string>(
           "--service", [verb](const std::string& name) { verb->service = name; },
           "The service that owns the records")
        ->type_name("NAME");
    CLI::Option* prefixed = app->add_flag(
        "--length-prefixed", verb->length_prefixed,
        "Each record is preceded by its length (32 bits, little-endian); by default a "
        "record is a line, including its newline");
    app->add_flag("--whole", verb->whole, "The entire input is one record")->excludes(prefixed);
    app->add_option_function<std::string>(
           "--force", [verb](const std::string& text) { verb->force = parse_force(text); },
           "When to make records durable: after every record, every N records, or once at the end "
           "[every; with --atomic: end]")
        ->type_name("every|N|end");
    app->add_flag(
        "--atomic", verb->atomic,
        "Append each group of --force as a batch, of which a crash or an error leaves all "
        "records or none; a batch must fit in memory");
    app->add_flag("--ack", verb->ack,
                  "Write the LSN of each record to standard output once it is durable");
    run_when_chosen(*app, chosen, [verb] { return append(*verb); });
}

}  // namespace cinnabar::tool
