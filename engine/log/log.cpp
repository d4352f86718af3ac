// The public face of the log: cinnabar/log.hpp in terms of LogCore, StreamCore and ReaderCore.
#include "cinnabar/log.hpp"

#include <unistd.h>

#include <algorithm>

#include "base/crc32c_path.hpp"
#include "base/refused_resource.hpp"
#include "log/log_core.hpp"
#include "log/read/record_waits.hpp"
#include "log/space/reserved_space.hpp"

namespace cinnabar {

namespace {

// What the open found and what the check found, each once.
std::vector<Damage> all_damage(const OpenReport& report, std::vector<Damage> found) {
    std::vector<Damage> all = report.damage;
    for (Damage& damage : found)
        if (std::ranges::find(all, damage) == all.end()) all.push_back(std::move(damage));
    return all;
}

}  // namespace

// --- Reader -------------------------------------------------------------------------------------
Reader::Reader(std::unique_ptr<ReaderCore> core) : core_(std::move(core)) {}
Reader::Reader(Reader&&) noexcept = default;
Reader& Reader::operator=(Reader&&) noexcept = default;
Reader::~Reader() = default;

Result<std::optional<Record>> Reader::next() {
    return core_->take_back().next();
}
Result<std::optional<Record>> Reader::next(std::chrono::nanoseconds timeout) {
    auto record = core_->take_back().next(ReaderCore::Payload::whole, ReaderCore::AtEnd::will_wait);
    if (!record || *record) return record;
    return core_->wait(timeout).and_then([this](bool has_record) {
        return has_record ? core_->next() : Result<std::optional<Record>>();
    });
}
Result<bool> Reader::wait(std::chrono::nanoseconds timeout) {
    return core_->take_back().wait(timeout);
}
Result<PendingWait> Reader::wait_async(std::chrono::nanoseconds timeout,
                                       std::function<void(Result<bool>)> done) {
    ReadableStream& stream = core_->take_back().stream();
    if (auto ok = stream.usable(); !ok) return fail(std::move(ok.error()));
    return stream.record_waits().load()->start(*core_, timeout, std::move(done));
}
Result<std::optional<Record>> Reader::next_in_pieces() {
    return core_->take_back().next(ReaderCore::Payload::in_pieces);
}
Result<Bytes> Reader::next_piece() {
    return core_->take_back().next_piece();
}
Result<size_t> Reader::next_many(std::span<Record> records) {
    return core_->take_back().next_many(records);
}
Result<std::optional<Record>> Reader::previous() {
    return core_->take_back().previous();
}
Result<Record> Reader::at(Lsn lsn) {
    return core_->take_back().record_at(lsn);
}
Lsn Reader::position() const {
    return Lsn{core_->take_back().position()};
}

// --- Stream -------------------------------------------------------------------------------------
Stream::Stream(std::shared_ptr<ReadableStream> core) : core_(std::move(core)) {}

const std::string& Stream::name() const {
    return core_->name();
}
Writers Stream::writers() const {
    return core_->writers();
}

Result<Lsn> Stream::append(Bytes record, const AppendOptions& options) {
    log::WritableStream* const writer = core_->appender();
    if (writer == nullptr) [[unlikely]]
        return core_->refuse_writing();
    return writer->append({&record, 1}, record.size(), options);
}

Result<Lsn> Stream::append(std::span<const Bytes> pieces, const AppendOptions& options) {
    uint64_t size = 0;
    for (const Bytes& piece : pieces) size += piece.size();
    log::WritableStream* const writer = core_->appender();
    if (writer == nullptr) [[unlikely]]
        return core_->refuse_writing();
    return writer->append(pieces, size, options);
}

Result<Lsn> Stream::append_batch(std::span<const Bytes> records, const BatchOptions& options,
                                 std::span<Lsn> lsns) {
    log::WritableStream* const writer = core_->appender();
    if (writer == nullptr) [[unlikely]]
        return core_->refuse_writing();
    return writer->append_batch(records, options, lsns);
}

Result<void> Stream::truncate_after(Lsn lsn) {
    return log::truncate_after(core_, lsn);
}

Result<Reservation> Stream::reserve(uint64_t record_bytes, uint32_t records) {
    return ReservedSpace::reserve(core_, record_bytes, records, false);
}

Result<Reservation> Stream::reserve_again(uint64_t record_bytes, uint32_t records) {
    return ReservedSpace::reserve(core_, record_bytes, records, true);
}

Result<std::vector<Lsn>> Stream::carry_forward(std::span<const Lsn> records,
                                               std::optional<Lsn> release_to) {
    return core_->copies().carry_forward(core_, records, release_to);
}

Lsn Stream::oldest_end() const {
    return Lsn{core_->oldest_end()};
}

Result<Lsn> Stream::locate(Lsn origin) const {
    return core_->copies().locate(core_, origin);
}

Result<void> Stream::force(Lsn lsn) {
    if (core_->writer() == nullptr) [[unlikely]]
        return core_->refuse_writing();
    return core_->writer()->force(lsn);
}

Result<void> Stream::request_force(Lsn lsn) {
    if (core_->writer() == nullptr) [[unlikely]]
        return core_->refuse_writing();
    return core_->writer()->request_force(lsn);
}

Result<void> Stream::wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout) {
    return core_->wait_durable(lsn, timeout);
}

Result<void> Stream::on_durable(Lsn lsn, std::function<void(Result<Lsn>)> callback) {
    return core_->on_durable(lsn, std::move(callback));
}

Result<void> Stream::signal_durable(Lsn lsn, int event_fd) {
    return core_->on_durable(lsn, [event_fd](Result<Lsn>) {
        const uint64_t one = 1;
        // A full counter is readable already: nothing is lost when the write is refused.
        [[maybe_unused]] const ssize_t written = ::write(event_fd, &one, sizeof one);
    });
}

Lsn Stream::durable() const {
    return Lsn{core_->durable()};
}
Lsn Stream::published() const {
    return Lsn{core_->published()};
}
Lsn Stream::appended() const {
    return Lsn{core_->appended()};
}
Lsn Stream::low_water() const {
    return Lsn{core_->low_water()};
}
Result<Lsn> Stream::oldest() const {
    return core_->oldest().map([](uint64_t lsn) { return Lsn{lsn}; });
}
uint64_t Stream::record_bytes_max() const {
    return core_->record_bytes_max();
}
Counters Stream::counters() const {
    return core_->writer() != nullptr ? core_->writer()->counters() : Counters();
}

Result<Reader> Stream::read(std::optional<Lsn> from, Frontier frontier) const {
    auto core = ReaderCore::open(core_, from, frontier);
    if (!core) return fail(std::move(core.error()));
    return Reader(std::move(*core));
}

// --- Log ----------------------------------------------------------------------------------------
Log::Log(std::shared_ptr<LogCore> core) : core_(std::move(core)) {}
Log::Log(Log&&) noexcept = default;

Log& Log::operator=(Log&& other) noexcept {
    if (this != &other) {
        if (core_) (void)core_->close();
        core_ = std::move(other.core_);
    }
    return *this;
}

Log::~Log() {
    if (core_) (void)core_->close();
}

Result<void> Log::create(const std::filesystem::path& path, const CreateOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return ok;
    return catch_refusal("create the pool", [&] {
        return pool::create_pool(path, {.pool_bytes = options.pool_bytes,
                                        .segment_bytes = options.segment_bytes,
                                        .max_pool_bytes = options.max_pool_bytes,
                                        .overwrite_device = options.overwrite_device});
    });
}

Result<Log> Log::open(const std::filesystem::path& path, const OpenOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    auto core = catch_refusal("open the log", [&] { return LogCore::open(path, options); });
    if (!core) return fail(std::move(core.error()));
    return Log(std::move(*core));
}

const OpenReport& Log::report() const {
    return core_->report();
}
const MediumInfo& Log::medium() const {
    return core_->medium();
}
uint64_t Log::segment_bytes() const {
    return core_->segment_bytes();
}
uint32_t Log::segments_free() const {
    return core_->usable() ? core_->engine().segments_free() : 0;
}

uint32_t Log::segments_kept_back() const {
    return core_->usable() ? core_->engine().segments_kept_back() : 0;
}

uint64_t Log::pool_bytes() const {
    return core_->file_bytes();
}

uint64_t Log::max_pool_bytes() const {
    return core_->max_pool_bytes();
}

Result<void> Log::grow(uint64_t pool_bytes) {
    return core_->writable().and_then([&] { return core_->grow(pool_bytes); });
}

uint32_t Log::segments_total() const {
    return core_->engine().segments_total();
}

Result<Stream> Log::add_stream(std::string_view name, Writers writers, Reserve reserve) {
    if (auto ok = core_->writable(); !ok) return fail(std::move(ok.error()));
    auto added = core_->writer().add_stream({std::string(name), writers, reserve}, [&] {
        return core_->pool().add_stream(name, writers == Writers::many, reserve == Reserve::yes);
    });
    if (!added) return fail(std::move(added.error()));
    return stream(name);
}

Result<void> Log::remove_stream(std::string_view name) {
    return core_->remove_stream(name);
}

Result<Stream> Log::stream(std::string_view name) {
    if (auto ok = core_->usable(); !ok) return fail(std::move(ok.error()));
    auto core = core_->engine().stream(std::string(name));
    if (!core) return log::no_stream(name);
    core->record_waits() = &core_->record_waits();
    // The stream lives in the log's insides: whoever holds it holds them.
    struct Held {
        std::shared_ptr<LogCore> log;
        std::shared_ptr<ReadableStream> stream;
    };
    auto held = std::make_shared<Held>(Held{core_, std::move(core)});
    ReadableStream* const at = held->stream.get();
    return Stream(std::shared_ptr<ReadableStream>(std::move(held), at));
}

std::vector<StreamInfo> Log::streams() const {
    std::vector<StreamInfo> streams;
    if (!core_->usable()) return streams;
    for (const pool::StreamInfo& info : core_->streams())
        streams.push_back({info.name, info.shared ? Writers::many : Writers::one,
                           info.reserve ? Reserve::yes : Reserve::no});
    return streams;
}

Result<ServiceId> Log::add_service(std::string_view stream, std::string_view name, HoldFrom from) {
    return core_->add_service(stream, name, from);
}

Result<void> Log::remove_service(ServiceId service) {
    return core_->remove_service(service);
}

Result<uint32_t> Log::new_life(ServiceId service) {
    if (auto ok = core_->writable(); !ok) return fail(std::move(ok.error()));
    return core_->pool().new_life(service);
}

Result<uint32_t> Log::claim(ServiceId service) {
    return core_->claim(service);
}

Result<void> Log::skip_lives(ServiceId service, uint32_t last) {
    if (auto ok = core_->writable(); !ok) return ok;
    return core_->pool().skip_lives(service, last);
}

std::vector<ServiceInfo> Log::services() const {
    std::vector<ServiceInfo> services;
    if (!core_->usable()) return services;
    const bool is_writable = core_->writable().has_value();  // It reads the file.
    const auto rows = core_->services();
    const auto stream_rows = core_->streams();
    for (const pool::ServiceInfo& info : rows) {
        ServiceInfo service{info.service, info.name, "", core_->engine().mark(info.service),
                            info.restored};
        service.is_copied = is_writable && core_->pool().last_life_in_original(info.service) != 0;
        service.owns_pool = info.owns_pool;
        for (const pool::StreamInfo& stream : stream_rows)
            if (stream.stream == info.stream) service.stream = stream.name;
        services.push_back(std::move(service));
    }
    return services;
}

Result<void> Log::release(ServiceId service, Lsn to) {
    return core_->release(service, to);
}

Result<void> Log::set_archive(const std::filesystem::path& folder) {
    return core_->set_archive(folder);
}

std::filesystem::path Log::archive() const {
    return core_->archive();
}

std::filesystem::path Log::mirror() const {
    return core_->mirror();
}

Result<std::vector<Damage>> Log::check() const {
    return check({});
}

Result<std::vector<Damage>> Log::check(const BulkRunner& runner) const {
    if (auto ok = core_->usable(); !ok) return fail(std::move(ok.error()));
    if (auto ok = core_->check_path(); !ok) return fail(std::move(ok.error()));
    return catch_refusal("check the log", [&] {
        return core_->engine().check(runner).and_then([&](std::vector<Damage> found) {
            return core_->check_mirror_files().map([&](std::vector<Damage> of_mirror) {
                std::ranges::move(of_mirror, std::back_inserter(found));
                return all_damage(report(), std::move(found));
            });
        });
    });
}

Result<void> Log::close() {
    return core_->close();
}

}  // namespace cinnabar
