#include "node/log/state_stream.hpp"

#include <algorithm>
#include <charconv>
#include <utility>

#include "format/layout.hpp"

namespace cinnabar::node {

StateStream::StateStream(Log& log, ServiceId participant)
    : log_(log),
      name_(std::string(format::kCheckpointStreamPrefix) + std::to_string(participant.value)) {}

std::optional<ServiceInfo> StateStream::row() const {
    for (ServiceInfo& service : log_.services())
        if (service.stream == name_) return std::move(service);
    return {};
}

bool StateStream::is_available() const {
    return row() || (log_.services().size() < format::kServiceRows &&
                     (log_.stream(name_) || log_.streams().size() < format::kStreamRows));
}

Result<RecordWriter> StateStream::begin(const StateId& id) {
    auto stream = log_.stream(name_);
    if (!stream) stream = log_.add_stream(name_, Writers::many);
    if (!stream) return fail(std::move(stream.error()));
    if (!row())
        if (auto added = log_.add_service(name_, name_); !added)
            return fail(std::move(added.error()));
    auto writer = stream->begin_record();
    if (!writer) return writer;
    if (auto done = writer->write(encode(id)); !done) return fail(std::move(done.error()));
    return writer;
}

Result<std::optional<StateStream::Found>> StateStream::find(const StateId& id) const {
    const auto stream = log_.stream(name_);
    if (!stream) return std::optional<Found>();
    auto reader = stream->read();
    if (!reader) return fail(std::move(reader.error()));
    for (;;) {
        const auto next = reader->next_in_pieces();
        if (!next && next.error().code == Errc::gap) continue;  // It may be in an older state.
        if (!next) return fail(next.error());
        if (!*next) return std::optional<Found>();
        const Record& record = **next;
        if (decode_state_id(record.payload) == id)
            return Found{std::move(*reader), record.lsn, record.payload_bytes - kStateIdBytes,
                         record.payload.subspan(kStateIdBytes)};
    }
}

Result<void> StateStream::release(std::optional<Lsn> lsn) {
    const auto service = row();
    if (!service) return {};
    return log_.stream(name_).and_then([&](const Stream& stream) {
        const Lsn to = lsn.value_or(stream.durable());
        return to > service->low_water ? log_.release(service->service, to) : Result<void>{};
    });
}

Result<void> StateStream::remove() {
    if (const auto service = row())
        if (auto done = log_.remove_service(service->service); !done) return done;
    auto done = log_.remove_stream(name_);
    return !done && done.error().code == Errc::not_found ? Result<void>{} : done;
}

Result<void> StateStream::remove_orphans(Log& log) {
    const std::vector<ServiceInfo> rows = log.services();
    for (const StreamInfo& stream : log.streams()) {
        if (!stream.name.starts_with(format::kCheckpointStreamPrefix)) continue;
        ServiceId owner;
        std::from_chars(&stream.name[format::kCheckpointStreamPrefix.size()],
                        stream.name.data() + stream.name.size(), owner.value);
        const auto row = std::ranges::find(rows, owner, &ServiceInfo::service);
        if (row != rows.end() && row->stream == kStream) continue;
        if (auto done = StateStream(log, owner).remove(); !done) return done;
    }
    return {};
}

}  // namespace cinnabar::node
