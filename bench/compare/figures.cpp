#include "compare/figures.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <sstream>

#include "base/escape.hpp"
#include "harness/errors.hpp"
#include "harness/table.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

namespace {

constexpr size_t kFileBytesLimit = size_t{64} << 20;
// It is assumed of results that do not record their rounds.
constexpr size_t kUsualRounds = 5;

// The first of these keys that a row has names its benchmark.
constexpr std::array<std::pair<const char*, const char*>, 9> kBenchmarks = {
    {{"rate_to_fdatasync", "bench device"},
     {"round_record_ns", "bench force"},
     {"what", "bench recovery"},
     {"ratio_to_forced_append", "bench commit"},
     {"baseline_per_s", "bench memory"},
     {"ratio_to_bare_round", "bench commit --processes"},
     {"ratio_to_plain_calls", "bench commit --processes --clients"},
     {"ratio_to_grpc", "bench commit --processes --link"},
     {"driver", "bench commit --processes --postgres"}}};

// The arrays of rows, and how their names begin.
constexpr std::array<std::pair<const char*, const char*>, 5> kTables = {
    {{"results", ""},
     {"memory_threads", "memory"},
     {"disk_threads", "disk"},
     {"transfers", "transfers"},
     {"coordinator_killed", "coordinator killed"}}};

// A key that says what a row has measured. Its value replaces the % in the row's name, unless it is
// the usual one.
struct NamePart {
    const char *key, *pattern, *usual = "null";
};
const std::vector<NamePart> kNameParts = {{"case", "%"},
                                          {"engine", "%"},
                                          {"what", "%"},
                                          {"driver", "%"},
                                          {"operation", "%"},
                                          {"step", "%"},
                                          {"link", "%"},
                                          {"tls", "TLS", "false"},
                                          {"event_loops", "event loops", "false"},
                                          {"medium", "%"},
                                          {"durability", "%"},
                                          {"from_trace", "trace", "false"},
                                          {"record_bytes", "% B"},
                                          {"log_bytes", "log of % B"},
                                          {"writers", "% writers", "1"},
                                          {"paced_per_s", "paced at %/s"},
                                          {"threads", "% threads", "1"},
                                          {"clients", "% clients", "1"},
                                          {"records_per_force", "% a force", "1"},
                                          {"segments", "%", "warm"},
                                          {"services", "participants: %"},
                                          {"participants", "servers: %"},
                                          {"votes", "%", "recoverable"},
                                          {"depth", "depth %", "1"},
                                          {"way", "%", "flat"},
                                          {"decisions", "%", "log"}};

// Only figures with a value for each round are here, since the others have no known noise.
const std::vector<Figure> kAbsolute = {{"records_per_s", "rate", Unit::per_s, true},
                                       {"round_ns_p50", "p50", Unit::ns},
                                       {"round_ns_p99", "p99", Unit::ns},
                                       {"round_record_ns", "time", Unit::ns},
                                       {"scan_gb_per_s", "rate", Unit::gb_per_s, true},
                                       {"open_ms", "time", Unit::ms},
                                       {"commits_per_s", "rate", Unit::per_s, true},
                                       {"p50_ns", "p50", Unit::ns},
                                       {"p50_us", "p50", Unit::us},
                                       {"commit_p50_us", "p50", Unit::us},
                                       {"us", "time", Unit::us},
                                       {"restart_ms", "restart", Unit::ms},
                                       {"ratio", "rate ratio", Unit::ratio, true}};
const std::vector<Figure> kRelative = {{"rate_to_fdatasync", "rate ratio", Unit::ratio, true},
                                       {"ratio_to_floor", "time ratio"},
                                       {"ratio_to_fdatasync", "time ratio"},
                                       {"ratio_to_read", "rate ratio", Unit::ratio, true},
                                       {"ratio_to_forced_append", "time ratio"},
                                       {"ratio_to_one_thread", "rate ratio", Unit::ratio, true},
                                       {"ratio_to_bare_round", "time ratio"},
                                       {"ratio_to_plain_calls", "rate ratio", Unit::ratio, true},
                                       {"ratio_to_grpc", "rate ratio", Unit::ratio, true},
                                       {"ratio_to_overlapped", "rate ratio", Unit::ratio, true},
                                       {"ratio", "rate ratio", Unit::ratio, true}};

// What a run depends on, besides its rows.
const std::vector<std::pair<const char*, std::vector<const char*>>> kConditions = {
    {"version", {"environment", "version"}},
    {"processor", {"environment", "cpu"}},
    {"cores", {"environment", "cores"}},
    {"kernel", {"environment", "kernel"}},
    {"compiler", {"environment", "compiler"}},
    {"build", {"environment", "build_type"}},
    {"checksum path", {"environment", "checksum_path"}},
    {"quick", {"environment", "quick"}},
    {"file system", {"environment", "medium", "file_system"}},
    {"domain", {"environment", "medium", "domain"}},
    {"emulated", {"environment", "medium", "emulated"}},
    {"modelled ns of a fence", {"environment", "medium", "modelled", "fence_ns"}},
    {"modelled ns of a line", {"environment", "medium", "modelled", "line_ns"}},
    {"file system of the disk", {"environment", "disk", "file_system"}},
    {"device", {"storage", "device"}},
    {"write cache", {"storage", "write_cache"}},
    {"background load", {"load", "background"}},
    {"link", {"link"}},
    {"clients", {"clients"}},
    {"servers", {"servers"}}};

// It is null if `object` has no such key, or is no object.
const Json& member(const Json& object, const char* key) {
    static const Json nothing;
    return object.contains(key) ? object[key] : nothing;
}

// An editor or another program may have written 256 as 256.0.
std::string scalar_text(const Json& value) {
    if (value.is_number()) return formatted("%.15g", value.get<double>());
    if (value.is_boolean()) return value.get<bool>() ? "true" : "false";
    return value.is_string() ? inert(value.get<std::string>()) : "null";
}

std::string row_name(const Json& row, std::string name) {
    for (const auto& [key, pattern, usual] : kNameParts) {
        const std::string value = scalar_text(member(row, key));
        if (value == "null" || value == usual) continue;
        // The size of a trace's records is a measured mean, and a case may name its writers itself.
        if (key == std::string_view("record_bytes") && member(row, "from_trace") == true) continue;
        if (key == std::string_view("writers") && name.find("writers") != name.npos) continue;
        std::string part = pattern;
        if (const size_t at = part.find('%'); at != part.npos) part.replace(at, 1, value);
        name += (name.empty() ? "" : ", ") + part;
    }
    return name;
}

// Returns nothing for a figure that was not measured. `where` names the value in an error.
std::optional<Figure::Measured> measured_in(const Json& value, const Json& rounds,
                                            const std::string& where) {
    if (value.is_null() || value.is_number() || (value.is_array() && value.empty())) return {};
    const auto number = [&](const Json& one) {
        if (one.is_number() && one >= 0 && one <= 1e30) return one.get<double>();
        throw_error(Errc::invalid_argument,
                    where + " does not consist of numbers from 0 up; write the results again");
    };
    Figure::Measured measured;
    if (value.is_array()) {
        std::vector<double> values;
        for (const Json& one : value) values.push_back(number(one));
        measured = {quartiles(values), values.size()};
    } else {
        const Quartiles given = {number(member(value, "q1")), number(member(value, "median")),
                                 number(member(value, "q3"))};
        if (given.q1 > given.median || given.median > given.q3)
            throw_error(
                Errc::invalid_argument,
                where + " has its median outside of its quartiles; write the results again");
        const size_t assumed = given.q1 == given.q3 ? 1 : kUsualRounds;
        measured = {given, rounds.is_number() && rounds >= 1 && rounds <= 1e9 ? rounds.get<size_t>()
                                                                              : assumed};
    }
    return measured.value.q1 < 1e-30 ? std::nullopt : std::optional(measured);
}

// Every row of `bench force` has both ratios. Only that to the baseline on its own medium is
// steady.
bool is_to_other_medium(const Json& row, const std::string& key) {
    if (!row.contains("engine")) return false;
    const bool waits_for_disk = member(row, "domain") == "page" && member(row, "engine") != "msync";
    return key == (waits_for_disk ? "ratio_to_floor" : "ratio_to_fdatasync");
}

class ResultsReader {
  public:
    ResultsReader(const std::string& source, Figures which)
        : figures_(which == Figures::absolute ? kAbsolute : kRelative) {
        results_.source = source;
    }

    void add_run(const Json& run) {
        const std::string benchmark = benchmark_of(run);
        if (++results_.runs == 1) {
            results_.benchmark = benchmark;
            results_.conditions = conditions_of(run);
        }
        if (benchmark != results_.benchmark)
            refuse("has results of both " + results_.benchmark + " and " + benchmark +
                   "; give each benchmark a file of its own");
        for (const auto& [name, value] : conditions_of(run))
            if (const auto first = results_.conditions.find(name);
                first != results_.conditions.end() && first->second != value)
                refuse("has runs that differ in this condition: " + name +
                       "; give each of them a file of its own");
        for (const auto& [key, prefix] : kTables)
            if (member(run, key).is_array())
                for (const Json& row : run[key]) add_row(run, row, row_name(row, prefix));
    }

    Results take() { return std::move(results_); }

    [[noreturn]] void refuse(const std::string& why) const {
        throw_error(Errc::invalid_argument, results_.source + " " + why);
    }

  private:
    std::string benchmark_of(const Json& run) const {
        const Json &schema = member(run, "schema"), &rows = member(run, "results");
        if (schema.is_number() && schema > 1)
            throw_error(Errc::unsupported_version, results_.source + " has schema " +
                                                       scalar_text(schema) +
                                                       "; compare it with a newer cinnabar");
        if (schema.is_string()) refuse("has its numbers as text; give the file as it was written");
        if (const Json& error = member(member(run, "error"), "message"); error.is_string())
            refuse("is from a run that failed: " + scalar_text(error));
        if (schema == 1 && rows.is_array() && !rows.empty())
            for (const auto& [key, benchmark] : kBenchmarks)
                if (rows[0].contains(key)) return benchmark;
        refuse("has no results of cinnabar bench; write them with its option --json FILE");
    }

    static std::map<std::string, std::string> conditions_of(const Json& run) {
        std::map<std::string, std::string> conditions;
        for (const auto& [name, path] : kConditions) {
            const Json* value = &run;
            for (const char* key : path) value = &member(*value, key);
            if (!value->is_null()) conditions[name] = scalar_text(*value);
        }
        conditions.emplace("background load", "none");
        return conditions;
    }

    void add_row(const Json& run, const Json& json, const std::string& name) {
        if (name.empty()) refuse("has a row that names no case; write the results again");
        const auto [place, is_new] = places_.emplace(name, results_.rows.size());
        if (is_new) results_.rows.push_back({name});
        ResultRow& row = results_.rows[place->second];
        if (!member(json, "error").is_null() || member(json, "verified") == false ||
            member(run, "verified") == false) {
            row.has_failed = true;
            return;
        }
        for (const Figure& kind : figures_) {
            const auto measured =
                measured_in(member(json, kind.key.c_str()),
                            member(json.contains("rounds") ? json : run, "rounds"),
                            results_.source + ": " + kind.key + " of the row '" + name + "'");
            if (kind.is_higher_better && member(member(json, kind.key.c_str()), "median") == 0)
                row.has_failed = true;
            if (!measured || is_to_other_medium(json, kind.key)) continue;
            auto figure = std::ranges::find(row.figures, kind.key, &Figure::key);
            if (figure == row.figures.end()) figure = row.figures.insert(figure, kind);
            figure->runs.push_back(*measured);
        }
    }

    const std::vector<Figure>& figures_;
    Results results_;
    std::map<std::string, size_t> places_;  // The index of each row, by its name.
};

// PowerShell redirects in UTF-16. Outside of ASCII, its units become the escapes of JSON.
std::string without_utf16(std::string text) {
    const bool is_little = text.starts_with("\xff\xfe");
    if (!is_little && !text.starts_with("\xfe\xff")) return text;
    std::string narrow;
    for (size_t i = 2; i + 1 < text.size(); i += 2) {
        const unsigned unit = static_cast<unsigned char>(text[is_little ? i : i + 1]) +
                              256U * static_cast<unsigned char>(text[is_little ? i + 1 : i]);
        narrow += unit < 128 ? std::string(1, static_cast<char>(unit)) : formatted("\\u%04x", unit);
    }
    return narrow;
}

}  // namespace

Result<Results> parse_results(std::string text, const std::string& source, Figures which) {
    return catch_errors([&] {
        ResultsReader reader(source, which);
        text = without_utf16(std::move(text));
        std::istringstream input(text);
        const auto refuse_at = [&](size_t position) {
            const std::string_view before = std::string_view(text).substr(0, position);
            reader.refuse((position >= text.size() ? "ends within its JSON, in line "
                                                   : "is not JSON in line ") +
                          std::to_string(1 + std::ranges::count(before, '\n')) +
                          "; give the file that cinnabar bench writes with --json FILE");
        };
        if ((input >> std::ws).eof()) reader.refuse("is empty; has its benchmark failed?");
        while (!(input >> std::ws).eof()) {
            const auto start = static_cast<size_t>(input.tellg());
            Json run;
            try {
                input >> run;
            } catch (const Json::parse_error& error) {
                refuse_at(start + error.byte - 1);
            } catch (const Json::out_of_range&) {
                reader.refuse("has a number that is too large; write the results again");
            }
            reader.add_run(run);
        }
        return reader.take();
    });
}

Result<Results> read_results(const std::string& path, Figures which) {
    const std::string source = path == "-" ? "the standard input" : in_quotes(path);
    const auto file = os::Descriptor::open(path == "-" ? "/dev/null" : path, O_RDONLY);
    if (!file.valid()) return os::failed_to("open", path);
    std::string text;
    std::array<char, 65536> buffer = {};
    while (const ssize_t count = TEMP_FAILURE_RETRY(
               ::read(path == "-" ? STDIN_FILENO : file.get(), buffer.data(), buffer.size()))) {
        if (count < 0) return os::failed_to("read", path);
        text.append(buffer.data(), static_cast<size_t>(count));
        if (text.size() > kFileBytesLimit)
            return fail(Errc::invalid_argument,
                        source + " has more than 64 MiB, so it is not the JSON of a benchmark");
    }
    return parse_results(std::move(text), source, which);
}

}  // namespace cinnabar::bench
