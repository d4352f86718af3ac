// A saved recording holds the number of the build, the length and checksum of its description, the
// description, and then the sector contents, whose checksum is part of the description.
#include "crashkit/directory/model/recording.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "base/crc32c.hpp"
#include "crashkit/explain/replay.hpp"
#include "crashkit/search/fields.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

void each_field(Recording& value, auto& each) {
    each(value.root, value.nodes, value.initial_nodes, value.changes, value.namings, value.syncs,
         value.calls, value.output, value.outputs, value.outward_links, value.operations,
         value.attribute_changes, value.sites, value.has_output_dated_back, value.asks_for_io_uring,
         value.workload_end, value.may_hide_early_reply, value.unnoticed_faults, value.limits);
}
void each_field(Call& value, auto& each) {
    each(value.action, value.function, value.path, value.source, value.node, value.printed,
         value.modified, value.site);
}
void each_field(Node& value, auto& each) {
    each(value.kind, value.attributes, value.target, value.size, value.sectors, value.entries);
}
void each_field(Attributes& value, auto& each) {
    each(value.mode, value.owner, value.group, value.device, value.modified, value.extended);
}
void each_field(AttributeChange& value, auto& each) {
    each(value.call, value.node, value.attributes);
}
void each_field(Sector& value, auto& each) {
    each(value.number, value.content);
}
void each_field(Change& value, auto& each) {
    each(value.kind, value.appends, value.allocates, value.call, value.node, value.content,
         value.position, value.is_stuck);
}
void each_field(Naming& value, auto& each) {
    each(value.names, value.replaces);
}
void each_field(Sync& value, auto& each) {
    each(value.kind, value.time, value.covers, value.node, value.range.first, value.range.end,
         value.has_failed, value.too_late);
}

namespace {

uint32_t checksum_of_bytes(std::string_view bytes, uint32_t before = ~uint32_t{0}) {
    return crc32c(before, bytes.data(), bytes.size());
}

uint32_t checksum_of_contents(const SectorStore& store) {
    uint32_t checksum = 1;
    for (ContentId id = 1; id < store.size(); ++id)
        checksum = checksum_of_bytes(store[id], checksum);
    return checksum;
}

std::string description_of(const Recording& recording) {
    return packed(recording.store.sector_bytes(), checksum_of_contents(recording.store), recording);
}

// The indexes of the calls in their new order.
std::vector<uint32_t> order_with(const Recording& recording, const std::vector<uint64_t>& dates) {
    struct Print {
        uint32_t call = 0;
        uint64_t date = 0;
        uint64_t date_of_line = 0;
    };
    std::vector<Print> prints;
    std::vector<uint32_t> others, order;
    bool is_in_line = false;
    for (uint32_t call = 0; call < recording.calls.size(); ++call) {
        if (recording.calls[call].action != Call::Action::print) {
            others.push_back(call);
            continue;
        }
        const uint64_t date = dates.at(prints.size());
        prints.push_back({call, date, is_in_line ? prints.back().date_of_line : date});
        const uint64_t printed = recording.calls[call].printed;
        is_in_line = printed > 0 && recording.output[printed - 1] != '\n';
    }
    std::ranges::stable_sort(prints, {}, &Print::date_of_line);
    auto other = others.begin();
    for (const Print& print : prints) {
        while (other != others.end() && *other < print.date) order.push_back(*other++);
        order.push_back(print.call);
    }
    order.insert(order.end(), other, others.end());
    return order;
}

}  // namespace

void move_prints(Recording& recording, const std::vector<uint64_t>& dates) {
    std::vector<Call>& calls = recording.calls;
    std::vector<uint32_t> place(calls.size());
    std::vector<Call> moved;
    moved.reserve(calls.size());
    std::string output;
    for (const uint32_t call : order_with(recording, dates)) {
        place[call] = static_cast<uint32_t>(moved.size());
        const uint64_t begin = call == 0 ? 0 : calls[call - 1].printed;
        output.append(recording.output, begin, calls[call].printed - begin);
        moved.push_back(calls[call]);
        moved.back().printed = output.size();
    }
    recording.output = std::move(output);
    calls = std::move(moved);
    const auto move_time = [&](Time& time) { time = time_of(place[time / 2]) + time % 2; };
    for (Change& change : recording.changes) change.call = place[change.call];
    for (AttributeChange& change : recording.attribute_changes) change.call = place[change.call];
    for (Sync& sync : recording.syncs) move_time(sync.time);
    std::ranges::for_each(recording.outputs, move_time);
}

uint32_t checksum_of(const Recording& recording, FileModel model) {
    return checksum_of_bytes(description_of(recording)) + static_cast<uint32_t>(model);
}

void save(const Recording& recording, const std::string& path) {
    const std::string description = description_of(recording);
    // It holds the content of files that may be private, so no other user may ever have opened it.
    ::unlink(path.c_str());
    const os::Descriptor created = os::Descriptor::open(path, O_WRONLY | O_CREAT | O_EXCL);
    std::ofstream file;
    if (created.valid()) file.open(path, std::ios::binary);
    file << packed(explain::build_of_program(), description.size(), checksum_of_bytes(description))
         << description;
    for (ContentId id = 1; id < recording.store.size(); ++id) file << recording.store[id];
    file.close();
    if (file) return;
    const int error = errno;
    ::unlink(path.c_str());
    errno = error;
    throw_system_error(in_quotes(path) + " cannot be written");
}

Recording load(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file)
        throw_error(Errc::not_found, "there is no recording at " + in_quotes(path) +
                                         "; name the image directory of the run that made it");
    const auto check = [&](bool is_intact) {
        if (!is_intact)
            throw_error(Errc::corrupt, in_quotes(path) +
                                           " is incomplete or corrupt; run the "
                                           "test again");
    };
    const auto read = [&](std::string& bytes) {
        return !file.read(bytes.data(), static_cast<std::streamsize>(bytes.size())).fail();
    };
    uint32_t build = 0, checksum = 0;
    size_t length = 0;
    std::string header = packed(build, length, checksum);
    check(read(header));
    FieldReader{header}(build, length, checksum);
    if (build != explain::build_of_program())
        throw_error(Errc::invalid_argument,
                    in_quotes(path) +
                        " was not recorded by this build of the program; use the "
                        "build that made it, or run the workload again");
    check(length <= std::filesystem::file_size(path));
    std::string description(length, '\0');
    check(read(description) && checksum_of_bytes(description) == checksum);

    FieldReader take{description};
    Recording recording(take.next<uint64_t>());
    uint32_t contents = 0;
    take(contents, recording);
    for (std::string sector(recording.store.sector_bytes(), '\0'); read(sector);)
        recording.store.add(sector);
    check(checksum_of_contents(recording.store) == contents);
    return recording;
}

}  // namespace cinnabar::crash::directory
