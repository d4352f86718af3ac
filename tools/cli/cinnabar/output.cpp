#include "output.hpp"

#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <sstream>

#include "base/escape.hpp"
#include "harness/layout.hpp"
#include "pool/pmemobj/probe.hpp"

namespace cinnabar::tool {

namespace {

int output_failure = 0;  // errno of the first write that failed

void note_failure() {
    if (output_failure == 0) output_failure = errno == 0 ? EIO : errno;
}

void put_range(Json& json, const ByteRange& range) {
    json["offset_bytes"] = range.offset_bytes;
    json["length_bytes"] = range.length_bytes;
}

// Such memory passes for persistent, so every command says what it is. For tmpfs only `info` does.
bool is_doubtful_dax(const MediumInfo& medium) {
    return medium.may_be_volatile && medium.domain != Domain::page && !medium.emulated;
}

}  // namespace

Json document() {
    return Json{{"schema", 1}};
}

Json document(const Log& log) {
    Json out = document();
    out["emulated"] = log.medium().emulated;
    if (is_doubtful_dax(log.medium())) out["may_be_volatile"] = true;
    return out;
}

std::string labelled(const Log& log, const std::string& sentence) {
    if (is_doubtful_dax(log.medium())) return sentence + "; " + log.medium().sentence();
    if (!log.medium().emulated) return sentence;
    return sentence + "; " + log.medium().sentence() + ": nothing survives a power failure";
}

void say_if_emulated(const Log& log) {
    if (log.medium().emulated || is_doubtful_dax(log.medium())) say(log.medium().sentence());
}

bool say_if_volatile(const std::string& pool) {
    const auto probed = pool::probe(pool);
    if (!probed || !probed->may_be_volatile || probed->domain == Domain::page) return false;
    say("the kernel does not report the memory of '" + pool +
        "' as persistent, so a power failure may erase the pool");
    return true;
}

void say_if_on_one_device(const std::string& pool, const std::string& mirror) {
    struct stat first = {}, second = {};
    if (::stat(pool.c_str(), &first) == 0 && ::stat(mirror.c_str(), &second) == 0 &&
        first.st_dev == second.st_dev)
        say("the pool and its mirror are on the same device; if it fails, both are lost");
}

void put_mirror(Json& json, const Log& log) {
    const std::optional<Error>& error = log.report().mirror_error;
    json["mirror"] = json_or_null(log.mirror());
    json["mirror_error"] =
        error ? Json{{"code", name_of(error->code)}, {"message", error->message}} : Json();
}

// What is missing, a segment that is nowhere, stands at no bytes of the file.
Json json_of(const Damage& damage) {
    Json json{{"stream", damage.stream.empty() ? Json() : Json(damage.stream)},
              {"verdict", damage.verdict},
              {"lsn", damage.lsn ? Json(damage.lsn->value) : Json()},
              {"offset_bytes", nullptr},
              {"length_bytes", nullptr},
              {"in_mirror", damage.in_mirror},
              {"repairable", damage.repairable}};
    if (damage.range.length_bytes != 0) put_range(json, damage.range);
    return json;
}

std::string text_of(const Damage& damage) {
    std::string text = damage.verdict + " in ";
    const std::string file = damage.in_mirror ? "the mirror" : "the pool";
    text += damage.stream.empty() ? file : "stream '" + damage.stream + "'";
    if (damage.lsn) text += " at LSN " + std::to_string(damage.lsn->value);
    if (damage.range.length_bytes != 0)
        text += ", file bytes " + std::to_string(damage.range.offset_bytes) + " to " +
                std::to_string(damage.range.offset_bytes + damage.range.length_bytes) +
                (damage.in_mirror && !damage.stream.empty() ? " of the mirror" : "");
    return damage.repairable ? text + "; repairable" : text;
}

// The position, where the sentence does not hold it already. That of a full log is its end, which
// is no place to release to.
std::string text_of(const Error& error) {
    std::string text = error.message;
    const auto add = [&](const std::string& what, uint64_t number) {
        if (error.message.find(std::to_string(number)) == std::string::npos)
            text += " (" + what + " " + std::to_string(number) + ")";
    };
    if (error.lsn && error.code != Errc::full) add("LSN", error.lsn->value);
    if (error.range && error.range->length_bytes != 0) add("file byte", error.range->offset_bytes);
    return text;
}

const char* writers_text(Writers writers) {
    return writers == Writers::one ? "one" : "many";
}

Json json_or_null(const std::string& path) {
    return path.empty() ? Json() : Json(path);
}

// Names of files need not be UTF-8: what is not is replaced, never thrown about.
std::string line_of(const Json& json) {
    return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

void put(std::string_view bytes) {
    if (has_output_failed()) return;
    if (std::fwrite(bytes.data(), 1, bytes.size(), stdout) != bytes.size()) note_failure();
}

void put_line(std::string_view text) {
    put(inert(text) + "\n");
}

size_t output_columns() {
    static const size_t columns = bench::columns_of(STDOUT_FILENO);
    return columns;
}

void put_report(const std::string& lines) {
    if (output_columns() == SIZE_MAX) return put(lines);
    std::istringstream all(lines);
    for (std::string line; std::getline(all, line);) {
        const bool has_command =
            line.find("cinnabar ") != line.npos || line.find(" --") != line.npos;
        put(has_command ? line + "\n" : bench::wrapped(line + "\n", output_columns()));
    }
}

void put_json(const Json& json) {
    put(line_of(json));
    put("\n");
}

Result<void> flush_output() {
    if (std::fflush(stdout) != 0) note_failure();
    if (output_failure == 0) return {};
    return fail(Errc::io,
                std::string("cannot write to standard output: ") + std::strerror(output_failure));
}

bool has_output_failed() {
    return output_failure != 0;
}

bool is_output_closed() {
    pollfd output{STDOUT_FILENO, 0, 0};
    return ::poll(&output, 1, 0) == 1 && (output.revents & (POLLERR | POLLHUP)) != 0;
}

void say(std::string_view text) {
    (void)flush_output();  // or it would stand amidst that, where both go to one file
    std::fputs(bench::wrapped("cinnabar: " + inert(text), bench::columns_of(STDERR_FILENO)).c_str(),
               stderr);
}

ExitCode end_with(const Error& error, bool json, Json out) {
    say(text_of(error));
    if (json) {
        out["error"] = {{"code", name_of(error.code)}, {"message", error.message}};
        if (error.lsn)
            out["error"][error.code == Errc::full ? "end_lsn" : "lsn"] = error.lsn->value;
        if (error.range && error.range->length_bytes != 0) put_range(out["error"], *error.range);
        put_json(out);
        (void)flush_output();
    }
    return exit_code_of(error.code);
}

ExitCode end_with(ExitCode code, bool) {
    if (auto done = flush_output(); !done) return end_with(done.error(), false);
    return code;
}

ExitCode close_with(Log& log, bool json, const Json& out, const std::string& sentence) {
    const std::string text = labelled(log, sentence);
    if (auto closed = log.close(); !closed) return end_with(closed.error(), json);
    if (json)
        put_json(out);
    else
        say(text);
    return end_with(ExitCode::ok, json);
}

std::string count_text(uint64_t count, const std::string& what) {
    return std::to_string(count) + " " + what + (count == 1 ? "" : "s");
}

}  // namespace cinnabar::tool
