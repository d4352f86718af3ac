#include "force/text.hpp"

namespace cinnabar::bench {

std::string size_text(uint32_t record_bytes) {
    if (record_bytes == 0) return "trace";
    return record_bytes >= 1024 && record_bytes % 1024 == 0
               ? formatted("%u KiB", record_bytes / 1024)
               : formatted("%u B", record_bytes);
}

std::string size_text(const Row& row) {
    return row.cell.record_bytes == 0 && !row.error ? formatted("~%.0f B", row.bytes_mean)
                                                    : size_text(row.cell.record_bytes);
}

std::string group_text(const Cell& cell) {
    return formatted("%u thread%s, %s, %s segments", cell.threads, cell.threads == 1 ? "" : "s",
                     cell.records_per_force == 1
                         ? "a force every record"
                         : formatted("a force every %u records", cell.records_per_force).c_str(),
                     cell.segments == Segments::warm ? "warm" : "recycled");
}

bool same_group(const Cell& a, const Cell& b) {
    return a.threads == b.threads && a.records_per_force == b.records_per_force &&
           a.segments == b.segments;
}

}  // namespace cinnabar::bench
