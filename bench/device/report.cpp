#include "device/report.hpp"

#include <sys/utsname.h>

#include <algorithm>

#include "cinnabar/log.hpp"
#include "harness/page.hpp"

namespace cinnabar::bench {

namespace {

constexpr double kEtcdP99Ns = 10e6;

constexpr char kDeviceScript[] =
#include "device_page.inc"
    ;

std::vector<std::string> storage_lines(const Storage& storage, const MediumInfo& medium) {
    const auto or_unknown = [](const std::string& text) {
        return text.empty() ? "not known" : text;
    };
    return {
        "device: " + or_unknown(storage.device) +
            (storage.model.empty() ? "" : " (" + storage.model + ")"),
        "file system: " + storage.file_system + ", mounted at " + or_unknown(storage.mount_point),
        std::string("persistence domain: ") + std::string(name_of(medium.domain)) +
            (medium.lacks_dax_option
                 ? "; mount it with the option dax to use it as persistent memory"
                 : ""),
        "write cache: " + or_unknown(storage.write_cache) +
            (storage.write_cache == "write through"
                 ? ", so the kernel trusts the device and sends no flush"
                 : "")};
}

void add_load_lines(const DeviceBenchOptions& options, const Json& load,
                    std::vector<std::string>& lines) {
    if (options.writers || options.forces_per_s)
        lines.push_back(
            "load: " + counted(options.writers.value_or(1), "writer") +
            (options.forces_per_s
                 ? ", paced at " + counted(*options.forces_per_s, "force") + " a second in all"
                 : ", without pauses"));
    if (options.background_bytes_per_s)
        lines.push_back("background: " + as_value(load["background"]) + " asked for, " +
                        factor_text(load["background_bytes_per_s"].get<double>() / (1 << 20)) +
                        " MiB/s written and synced");
}

// A stall leaves forces waiting in a few rounds. If most rounds do, the queue would grow for ever.
bool cannot_keep_up(const Json& row) {
    return 2 * row["rounds_behind"].get<uint64_t>() > row["rounds"].get<uint64_t>();
}

void add_findings_on_pace(const Json& rows, std::vector<std::string>& sentences) {
    sentences.push_back("Times count from when a force was due. The calls alone have a p99 of " +
                        as_duration(rows[1]["call_ns_p99"]) + " with fdatasync, and " +
                        as_duration(rows[0]["call_ns_p99"]) + " with cinnabar.");
    for (const Json& row : rows)
        if (row["forces_given_up"] != 0)
            sentences.push_back(
                as_value(row["case"]) +
                (cannot_keep_up(row) ? " CANNOT KEEP UP with the rate: " : " fell behind: ") +
                "its turns ended with " + counted(row["forces_given_up"], "force") +
                " still waiting, so its times are lower bounds.");
}

std::vector<std::string> verdict_on(const Json& rows, const Storage& storage) {
    const double ours = rows[0]["force_ns_p99"], plain = rows[1]["force_ns_p99"];
    std::vector<std::string> sentences = {
        formatted("p99 is %s ms with fdatasync, which is %s the 10 ms that etcd asks for. With "
                  "cinnabar it is %s ms.",
                  formatted(plain < 1e8 ? "%.3g" : "%.0f", plain / 1e6).c_str(),
                  plain <= kEtcdP99Ns ? "within" : "ABOVE",
                  formatted(ours < 1e8 ? "%.3g" : "%.0f", ours / 1e6).c_str())};
    const uint64_t forces =
        std::min(rows[0]["forces_timed"].get<uint64_t>(), rows[1]["forces_timed"].get<uint64_t>());
    if (forces < 1000)
        sentences.push_back("With only " + counted(forces, "force") + ", " +
                            (forces < 100 ? "p99" : "p99.9") +
                            " is just the slowest one. Use --seconds for a longer run.");
    if (!rows[0]["paced_per_s"].is_null()) add_findings_on_pace(rows, sentences);
    std::ranges::copy(warnings_on(storage), std::back_inserter(sentences));
    return sentences;
}

std::string failure_of(const Json& rows, const Storage& storage,
                       std::optional<std::chrono::nanoseconds> limit) {
    if (!limit) return "";
    if (!storage.not_durable.empty())
        return "--p99-max is not met, because " + storage.not_durable[0];
    for (const Json& row : {rows[0], rows[1]})
        if (row.value("force_ns_p99", int64_t{0}) > limit->count())
            return "p99 with " + as_value(row["case"]) + " is " + as_duration(row["force_ns_p99"]) +
                   ", which is above --p99-max";
    for (const Json& row : {rows[0], rows[1]})
        if (cannot_keep_up(row))
            return "--p99-max is not met, because " + as_value(row["case"]) +
                   " cannot keep up with --rate";
    return "";
}

}  // namespace

Report device_report(Run& run, const DeviceBenchOptions& options, Json measured,
                     const Storage& storage, const MediumInfo& medium) {
    const Json rows = measured["results"];
    std::vector<std::string> labels = storage_lines(storage, medium);
    add_load_lines(options, measured["load"], labels);
    const auto or_null = [](const std::string& text) { return text.empty() ? Json() : Json(text); };
    utsname machine = {};
    ::uname(&machine);
    measured.update({{"host", std::string(machine.nodename)},
                     {"storage",
                      {{"device", or_null(storage.device)},
                       {"model", or_null(storage.model)},
                       {"file_system", storage.file_system},
                       {"mount_point", or_null(storage.mount_point)},
                       {"mount_options", or_null(storage.mount_options)},
                       {"domain", name_of(medium.domain)},
                       {"write_cache", or_null(storage.write_cache)},
                       {"hidden", storage.is_hidden},
                       {"not_durable", storage.not_durable}}},
                     {"meets_etcd", storage.not_durable.empty() && !cannot_keep_up(rows[1]) &&
                                        rows[1]["force_ns_p99"] <= kEtcdP99Ns},
                     {"labels", labels},
                     {"findings", verdict_on(rows, storage)}});
    std::string text;
    for (const std::string& line : labels) text += line + "\n";
    const std::string heading = "records of " + cinnabar::size_text(options.record_bytes);
    text += "\n" + table(rows, {{heading.c_str(), "case"},
                                {"per second", "records_per_s"},
                                {"ratio", "rate_to_fdatasync"},
                                {"p50", "force_ns_p50", as_duration},
                                {"p99", "force_ns_p99", as_duration},
                                {"p99.9", "force_ns_p999", as_duration},
                                {"maximum", "force_ns_max", as_duration}});
    text += "\nfdatasync fills a preallocated file, and fsync extends its file.\n";
    for (const Json& sentence : measured["findings"]) text += as_value(sentence) + "\n";
    return run.report(measured, text, failure_of(rows, storage, options.p99_max));
}

std::string device_page(const Json& report) {
    Json data = report;
    const Json &environment = report["environment"], &noise = report["noise"];
    data["labels"].insert(
        data["labels"].begin(),
        {"machine: " + as_value(report["host"]) + ", " + as_value(environment["cpu"]) + ", " +
             counted(environment["cores"].get<uint64_t>(), "core") + ", " +
             as_value(environment["kernel"]),
         "measured at " + as_value(environment["began"]) + " with cinnabar " +
             as_value(environment["version"])});
    Quartiles spread;
    spread.q1 = noise["q1"];
    spread.q3 = noise["q3"];
    data.update({{"title", "Forces in " + as_value(environment["medium"]["real_directory"])},
                 {"caveats", noise_warning(spread, "the rounds'").value_or("")}});
    return html_page(data, kDeviceScript);
}

}  // namespace cinnabar::bench
