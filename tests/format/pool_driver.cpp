// Calls the log's API for a Python test, which then knows exactly what a pool must contain.
//
// Each line of the standard input is a JSON object whose "call" names the function, and whose other
// members are its arguments. The answer is one line: {"value": ...} or {"error", "message"}.
// The driver has at most one log open. A payload is [text, length]: the text, repeated.
#include <iostream>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/copy.hpp"
#include "cinnabar/log.hpp"
#include "cinnabar/mirror.hpp"

namespace cinnabar::format_test {
namespace {

using Json = nlohmann::json;

std::string text_of(const Json& request, const char* key) {
    return request.at(key).get<std::string>();
}

Lsn lsn_of(const Json& value) {
    return {value.get<uint64_t>()};
}

ServiceId service_of(const Json& request) {
    return {request.value("service", uint16_t{0})};
}

std::string payload_of(const Json& pattern) {
    auto payload = pattern.at(0).get<std::string>();
    const auto bytes = pattern.at(1).get<size_t>();
    while (payload.size() < bytes) payload += payload;
    payload.resize(bytes);
    return payload;
}

Json json_of(const std::vector<Lsn>& lsns) {
    Json json = Json::array();
    for (const Lsn lsn : lsns) json.push_back(lsn.value);
    return json;
}

template <class T>
Result<Json> without_value(const Result<T>& result) {
    if (!result) return fail(result.error());
    return Json();
}

Result<Json> append(Stream& stream, const Json& request) {
    AppendOptions options;
    if (request.value("lazy", false)) options.durability = Durability::lazy;
    options.service = service_of(request);
    options.kind = request.value("kind", uint16_t{0});
    if (request.contains("previous")) options.previous = lsn_of(request["previous"]);
    const std::string payload = payload_of(request.at("payload"));
    const auto lsn = stream.append(std::as_bytes(std::span(payload)), options);
    if (!lsn) return fail(lsn.error());
    return Json(lsn->value);
}

Result<Json> append_atomic_batch(Stream& stream, const Json& request) {
    std::vector<std::string> payloads;
    for (const Json& pattern : request.at("payloads")) payloads.push_back(payload_of(pattern));
    std::vector<Bytes> records;
    records.reserve(payloads.size());
    for (const std::string& payload : payloads)
        records.push_back(std::as_bytes(std::span(payload)));
    std::vector<Lsn> lsns(records.size());
    const auto last = stream.append_batch(records, {.atomic = true}, lsns);
    if (!last) return fail(last.error());
    return json_of(lsns);
}

Result<Json> call_stream(Stream& stream, const std::string& call, const Json& request) {
    if (call == "append") return append(stream, request);
    if (call == "append_atomic_batch") return append_atomic_batch(stream, request);
    if (call == "truncate_after")
        return without_value(stream.truncate_after(lsn_of(request.at("lsn"))));
    if (call != "carry_forward") return fail(Errc::invalid_argument, "unknown call " + call);
    const std::vector<Lsn> records{lsn_of(request.at("lsn"))};
    return stream.carry_forward(records).map(json_of);
}

Result<Json> call_log(Log& log, const std::string& call, const Json& request) {
    if (call == "close") return without_value(log.close());
    if (call == "grow") return without_value(log.grow(request.at("pool_bytes").get<uint64_t>()));
    if (call == "set_archive") return without_value(log.set_archive(text_of(request, "folder")));
    if (call == "release")
        return without_value(log.release(service_of(request), lsn_of(request.at("lsn"))));
    const std::string name = text_of(request, "stream");
    if (call == "add_stream") return without_value(log.add_stream(name, Writers::one));
    if (call == "remove_stream") return without_value(log.remove_stream(name));
    if (call == "add_service") {
        const auto service = log.add_service(name, text_of(request, "name"));
        if (!service) return fail(service.error());
        return Json(service->value);
    }
    auto stream = log.stream(name);
    if (!stream) return fail(stream.error());
    return call_stream(*stream, call, request);
}

Result<Json> restore(const Json& request) {
    RestoreOptions options;
    options.with_released = request.value("with_released", false);
    options.allow_unproved = true;  // Archives of earlier releases have no file `runs`.
    if (request.contains("until")) options.until = lsn_of(request["until"]);
    return without_value(restore_pool(text_of(request, "path"), text_of(request, "archive"),
                                      text_of(request, "to"), options));
}

Result<Json> answer(std::optional<Log>& log, const Json& request) {
    const std::string call = text_of(request, "call");
    if (call == "create") {
        const CreateOptions options{uint64_t{8} << 20, request.at("segment_bytes").get<uint64_t>(),
                                    request.value("max_pool_bytes", uint64_t{0})};
        return without_value(Log::create(text_of(request, "path"), options));
    }
    if (call == "open") {
        log.reset();
        auto opened = Log::open(text_of(request, "path"));
        if (!opened) return fail(opened.error());
        log.emplace(std::move(*opened));
        return Json();
    }
    if (call == "copy")
        return without_value(copy_pool(text_of(request, "path"), text_of(request, "to")));
    if (call == "salvage")
        return without_value(salvage_pool(text_of(request, "path"), text_of(request, "to")));
    if (call == "restore") return restore(request);
    if (call == "set_mirror")
        return without_value(set_mirror(text_of(request, "path"), text_of(request, "mirror")));
    if (!log) return fail(Errc::invalid_argument, "no log is open");
    return call_log(*log, call, request);
}

void serve() {
    std::optional<Log> log;
    for (std::string line; std::getline(std::cin, line);) {
        const auto done = answer(log, Json::parse(line));
        const Json reply =
            done ? Json{{"value", *done}}
                 : Json{{"error", name_of(done.error().code)}, {"message", done.error().message}};
        std::cout << reply.dump() << std::endl;
    }
}

}  // namespace
}  // namespace cinnabar::format_test

int main() {
    try {
        cinnabar::format_test::serve();
    } catch (const std::exception& error) {
        std::cerr << "pool_driver: " << error.what() << '\n';
        return 1;
    }
}
