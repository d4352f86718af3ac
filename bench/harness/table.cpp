#include "harness/table.hpp"

#include <cmath>
#include <cstdarg>
#include <cstdio>

namespace cinnabar::bench {

std::string formatted(const char* format, ...) {
    char buffer[512];
    va_list arguments;
    va_start(arguments, format);
    // NOLINTNEXTLINE(clang-analyzer-valist.Uninitialized): va_start has initialised it.
    std::vsnprintf(buffer, sizeof buffer, format, arguments);
    va_end(arguments);
    return buffer;
}

std::string duration_text(double ns) {
    const char* unit = "ns";
    for (const char* next : {"us", "ms", "s"}) {
        if (ns < 9995) break;
        ns /= 1000;
        unit = next;
    }
    return formatted(ns < 9.95 ? "%.1f %s" : "%.0f %s", ns, unit);
}

std::string factor_text(double ratio) {
    const double size = std::abs(ratio);
    return formatted(size < 9.995 ? "%.2f" : size < 99.5 ? "%.1f" : "%.0f", ratio);
}

std::string counted(uint64_t count, const std::string& noun) {
    return std::to_string(count) + " " + noun + (count == 1 ? "" : "s");
}

std::string json_text(const Json& json) {
    return json.dump(1, ' ', false, Json::error_handler_t::replace) + "\n";
}

std::string as_value(const Json& value) {
    if (value.is_object()) return as_value(value.at("median"));
    if (value.is_boolean()) return value.get<bool>() ? "yes" : "no";
    if (value.is_number_float()) return factor_text(value.get<double>());
    return value.is_string() ? value.get<std::string>() : value.is_null() ? "-" : value.dump();
}

std::string as_duration(const Json& ns) {
    if (ns.is_object()) return as_duration(ns.at("median"));
    return ns.is_null() ? "-" : duration_text(ns.get<double>());
}

std::string as_spread(const Json& quartiles) {
    if (!quartiles.is_object()) return as_value(quartiles);
    return as_value(quartiles) + " (" + as_value(quartiles.at("q1")) + " to " +
           as_value(quartiles.at("q3")) + ")";
}

std::string table(const Json& rows, const std::vector<Column>& columns) {
    std::vector<std::vector<std::string>> lines(1);
    for (const Column& column : columns) lines[0].emplace_back(column.heading);
    for (const Json& row : rows) {
        std::vector<std::string> cells;
        for (const Column& column : columns)
            if (row.contains(column.key)) cells.push_back(column.format(row[column.key]));
        if (cells.size() == columns.size()) lines.push_back(std::move(cells));
    }
    return aligned(lines);
}

std::string listing(const Json& object, const std::vector<Column>& keys) {
    std::vector<std::vector<std::string>> lines = {{"figure", "median (quartiles)"}};
    for (const Column& key : keys) lines.push_back({key.heading, as_spread(object.at(key.key))});
    return aligned(lines);
}

}  // namespace cinnabar::bench
