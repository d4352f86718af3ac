// The streams of a pool, whether it is open for writing or read-only: what the public Log calls.
#pragma once

#include "log/read/readable_stream.hpp"

namespace cinnabar::log {

class SyncTimer;

class ReadableEngine {
  public:
    virtual ~ReadableEngine() = default;

    // Returns null if there is none.
    virtual std::shared_ptr<ReadableStream> stream(const std::string& name) = 0;
    virtual Lsn mark(ServiceId service) const = 0;
    virtual uint32_t segments_total() const = 0;
    virtual uint32_t segments_free() const = 0;
    virtual uint32_t segments_kept_back() const = 0;
    virtual Result<std::vector<Damage>> check(const BulkRunner& runner) const = 0;
    virtual Result<void> close() = 0;
};

inline tl::unexpected<Error> no_stream(std::string_view name) {
    return fail(Errc::not_found,
                "no stream named '" + std::string(name) +
                    "' in this pool; add it, or list the streams to check the name");
}

inline Error invalid_release(uint64_t lsn, uint64_t mark, uint64_t durable) {
    return {Errc::invalid_argument,
            "release to LSN " + std::to_string(lsn) +
                ": the LSN must be a multiple of 64 between the current low-water mark " +
                std::to_string(mark) + " and the durable LSN " + std::to_string(durable),
            std::nullopt, std::nullopt};
}

class WritableEngine : public ReadableEngine {
  public:
    // The tables belong to the pool; the engine keeps the streams in step with them. These
    // callbacks make the change in the catalogue, and run under the engine's lock.
    using Change = std::function<Result<void>()>;
    using AddRow = std::function<Result<ServiceId>(uint64_t mark)>;
    using AddStreamRow = std::function<Result<uint32_t>()>;
    // `add` gives the stream its number. Errors: full (segments for its reserve), those of `add`.
    virtual Result<void> add_stream(const StreamInfo& entry, const AddStreamRow& add) = 0;
    // Errors: pinned (the stream is in use), those of `change`.
    virtual Result<void> remove_stream(const std::string& name, const Change& change) = 0;
    virtual Result<ServiceId> add_service(uint32_t stream, HoldFrom from, const AddRow& add) = 0;
    virtual Result<void> remove_service(uint32_t stream, ServiceId service,
                                        const Change& change) = 0;

    // Raises a service's mark. Errors: invalid_argument, failed, io.
    virtual Result<void> release(ServiceId service, Lsn to) = 0;
    // Errors: failed, io.
    virtual Result<void> change_archive(const format::ArchiveRow& row) = 0;
    virtual Result<void> change_run(uint64_t run) = 0;
    // Errors: failed (a write-back failed; the pool takes no change until it is opened again).
    virtual Result<void> healthy() const = 0;
    virtual const SyncTimer& sync_timer() const = 0;
};

}  // namespace cinnabar::log
