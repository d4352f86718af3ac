// cinnabar dump POOL --stream S: gives back the bytes that were appended, or describes the records
// of a Raft log. Changes nothing.
#include <chrono>
#include <csignal>
#include <memory>
#include <optional>

#include "names.hpp"
#include "option_checks.hpp"
#include "os/interruption.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "record_output.hpp"

namespace cinnabar::tool {

namespace {

struct DumpVerb {
    PoolOptions pool;
    std::string stream;
    std::optional<uint64_t> from;
    uint64_t count = UINT64_MAX;
    uint32_t timeout_s = UINT32_MAX;
    bool length_prefixed = false;
    bool archived = false;
    bool backwards = false;
    bool follow = false;

    RecordOutput::Format format() const {
        if (pool.json) return RecordOutput::Format::json;
        return length_prefixed ? RecordOutput::Format::length_prefixed
                               : RecordOutput::Format::plain;
    }
};

// Damage that the open found, in this stream or in what all streams stand on.
Result<void> check_undamaged(const Log& log, const std::string& stream) {
    for (const Damage& damage : log.report().damage)
        if (!damage.repairable && (damage.stream.empty() || damage.stream == stream))
            return fail({Errc::corrupt,
                         text_of(damage) + "; later records are missing from this dump", damage.lsn,
                         damage.range});
    return {};
}

// Positions a reader so that previous() returns the record at `from`, or the last one.
Result<Reader> open_backwards(const Stream& stream, std::optional<uint64_t> from) {
    auto reader = stream.read(from ? Lsn{*from} : stream.durable());
    if (!reader || !from) return reader;
    const auto first = reader->next_in_pieces();
    if (!first && first.error().code != Errc::gap) return fail(first.error());
    return reader;
}

Result<Reader> open_reader(const DumpVerb& verb, const Log& log, const Stream& stream) {
    if (verb.backwards) return open_backwards(stream, verb.from);
    if (verb.from) return stream.read(Lsn{*verb.from});
    const std::string archive = log.archive();
    if (!verb.archived) {
        if (const Lsn mark = stream.low_water(); !archive.empty() && mark.value != 0)
            say("starting at the low-water mark, LSN " + std::to_string(mark.value) +
                "; add --archived for the earlier records in the archive '" + archive + "'");
        return stream.read();
    }
    const auto oldest = stream.oldest();
    if (!oldest) return fail(oldest.error());
    if (!archive.empty()) return stream.read(*oldest);
    say("'" + verb.pool.path + "' has no archive; starting at the low-water mark");
    return stream.read();
}

class Dumper {
  public:
    Dumper(const DumpVerb& verb, const Log& log, const Stream& stream, Reader reader)
        : verb_(verb),
          log_(log),
          stream_(stream),
          reader_(std::move(reader)),
          output_(log, verb.stream, verb.format()) {}

    // Writes the records, also those after gaps and truncations.
    Result<void> run() {
        while (records_ < verb_.count && !has_output_failed() && !os::Interruption::has_come()) {
            const auto record = read();
            if (!record) {
                if (!survive(record.error())) return fail(record.error());
            } else if (*record) {
                if (auto done = put(**record); !done) return done;
            } else {
                if (auto sound = check_undamaged(log_, verb_.stream); !sound) return sound;
                const auto more = verb_.follow ? wait() : false;
                if (!more && !survive(more.error())) return fail(more.error());
                if (more && !*more) return {};
            }
        }
        return verb_.backwards ? check_undamaged(log_, verb_.stream) : Result<void>{};
    }

    // Records that may be durable, although no frame records it.
    uint64_t not_known_durable() const { return not_known_durable_; }
    bool met_gaps() const { return met_gaps_; }
    const Result<void>& raft_fault() const { return output_.raft_fault(); }

  private:
    using Next = Result<std::optional<Record>>;

    Next read() {
        if (!verb_.backwards) return output_.describes_raft() ? reader_.next() : read_verified();
        for (;;) {
            Next record = reader_.previous();
            // If `from` is a frontier, the reader starts after the first record beyond it.
            if (!record || !*record || (*record)->lsn.value <= verb_.from.value_or(UINT64_MAX))
                return record;
        }
    }

    // Output cannot be taken back, so a large record is verified before its first byte is written.
    Next read_verified() {
        Next record = reader_.next_in_pieces();
        if (!record || !*record || is_whole(**record)) return record;
        if (auto fits = output_.check_fits(**record); !fits) return fail(std::move(fits.error()));
        for (;;) {
            const auto piece = reader_.next_piece();
            if (!piece) return fail(piece.error());
            if (piece->empty()) return record;
        }
    }

    static bool is_whole(const Record& record) {
        return record.payload.size() == record.payload_bytes;
    }

    Result<void> put(const Record& record) {
        if (is_whole(record)) return put(record, reader_);
        auto again = stream_.read(record.lsn);
        if (!again) return fail(std::move(again.error()));
        const Next first = again->next_in_pieces();
        if (!first && first.error().code != Errc::discarded) return fail(first.error());
        // If the record was truncated meanwhile, the next read reports that.
        if (!first || !*first || (*first)->lsn != record.lsn) return {};
        return put(**first, *again);
    }

    Result<void> put(const Record& record, Reader& rest) {
        if (auto fits = output_.check_fits(record); !fits) return fits;
        ++records_;
        if (!record.known_durable) ++not_known_durable_;
        return output_.put(record, rest);
    }

    // Reports an error after which the reader goes on. Returns false for any other.
    bool survive(const Error& error) {
        if (error.code == Errc::gap) {
            met_gaps_ = true;
            say(text_of(error));
        } else if (error.code == Errc::discarded) {
            say("stream '" + verb_.stream + "' was truncated: the record at LSN " +
                std::to_string(error.lsn.value_or(Lsn{}).value) +
                " is gone, and earlier ones may be; continuing with the records appended since");
        }
        return error.code == Errc::gap || error.code == Errc::discarded;
    }

    // Returns false if the dump ends before another record arrives.
    Result<bool> wait() {
        using Clock = std::chrono::steady_clock;
        constexpr Clock::duration kSlice = std::chrono::milliseconds(50);
        const auto until = Clock::now() + std::chrono::seconds(verb_.timeout_s);
        while (flush_output() && !is_output_closed() && !os::Interruption::has_come()) {
            const Clock::duration left = until - Clock::now();
            if (left <= Clock::duration::zero()) break;
            if (auto ready = reader_.wait(std::min(left, kSlice)); !ready || *ready) return ready;
        }
        return false;
    }

    const DumpVerb& verb_;
    const Log& log_;
    const Stream& stream_;
    Reader reader_;
    RecordOutput output_;
    uint64_t records_ = 0;
    uint64_t not_known_durable_ = 0;
    bool met_gaps_ = false;
};

// A signal ends the program after a whole record, and a closed pipe is the normal end.
Result<void> follow(Dumper& dumper) {
    std::signal(SIGPIPE, SIG_IGN);
    const os::Interruption interruption;
    auto done = dumper.run();
    (void)flush_output();
    return done;
}

ExitCode dump(const DumpVerb& verb) {
    const bool json = verb.pool.json;
    auto log = verb.pool.open(true);
    if (!log) return end_with(log.error(), json);
    if (std::error_code ignored;
        verb.follow && log->report().mirror_error &&
        std::filesystem::equivalent(verb.pool.path, log->mirror(), ignored))
        return end_with({Errc::mirror_lost,
                         "a mirror cannot be followed without its pool; dump it without --follow",
                         {},
                         {}},
                        json);
    auto stream = find_stream(*log, verb.stream);
    if (!stream) return end_with(stream.error(), json);
    auto reader = open_reader(verb, *log, *stream);
    if (!reader) return end_with(reader.error(), json);
    Dumper dumper(verb, *log, *stream, std::move(*reader));
    const Result<void> done = verb.follow ? follow(dumper) : dumper.run();
    if (!done && !dumper.raft_fault()) say(text_of(dumper.raft_fault().error()));
    if (!done) return end_with(done.error(), json);
    if (!dumper.raft_fault()) return end_with(dumper.raft_fault().error(), json);
    if (dumper.not_known_durable() != 0)
        say("a read-only open cannot determine whether the last " +
            count_text(dumper.not_known_durable(), "record") +
            " had been forced. Records acknowledged as durable are durable; opening the pool for "
            "writing, for example to append, makes all of them durable");
    if (!json) say_if_emulated(*log);
    const ExitCode code = dumper.met_gaps() ? ExitCode::salvaged_with_gaps : ExitCode::ok;
    return verb.follow && is_output_closed() ? code : end_with(code, json);
}

}  // namespace

void add_dump(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "dump",
        "Write the records of a stream to standard output, or describe those of a Raft log; works "
        "beside a writer");
    auto verb = std::make_shared<DumpVerb>();
    add_pool_options(*app, verb->pool);
    app->add_option("--stream", verb->stream, "The stream")->required()->type_name("NAME");
    CLI::Option* from = add_lsn_option(
        *app, "--from", verb->from,
        "LSN of the first record; below the low-water mark it is read from the archive [the "
        "low-water mark]");
    app->add_flag("--archived", verb->archived, "Start with the oldest record of the archive")
        ->excludes(from);
    app->add_option("--count", verb->count, "Stop after this many records")
        ->check(number_from(0))
        ->type_name("N");
    CLI::Option* backwards = app->add_flag(
        "--backwards", verb->backwards,
        "Go from the newest record, or from --from, to the oldest, including the archive; each "
        "record must fit in memory");
    CLI::Option* following =
        app->add_flag("--follow", verb->follow,
                      "Wait for more durable records, until interrupted or the output is closed")
            ->excludes(backwards);
    app->add_option("--timeout", verb->timeout_s, "End --follow after this long without a record")
        ->check(number_between(0, UINT32_MAX))
        ->type_name("SECONDS")
        ->needs(following);
    CLI::Option* json =
        app->get_option("--json")->description("Write JSON Lines: one document per record");
    app->add_flag("--length-prefixed", verb->length_prefixed,
                  "Precede each record with its length (32 bits, little-endian)")
        ->excludes(json);
    run_when_chosen(*app, chosen, [verb] { return dump(*verb); });
}

}  // namespace cinnabar::tool
