// The streams of a pool, whether it is open for writing or read-only: what the public Log calls.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "log/stream_core_base.hpp"

namespace cinnabar::log {

// A stream's row in the catalogue.
struct StreamEntry {
    uint32_t stream = 0;
    std::string name;
    Writers writers = Writers::one;
    Reserve reserve = Reserve::no;
};

class EngineBase {
  public:
    virtual ~EngineBase() = default;

    virtual std::shared_ptr<StreamCoreBase> stream(const std::string& name) = 0;
    // The tables belong to the pool; the engine keeps the streams in step with them. `change` makes
    // the change in the catalogue and runs under the engine's lock.
    using Change = std::function<Result<void>()>;
    using AddRow = std::function<Result<ServiceId>(uint64_t mark)>;
    using AddStreamRow = std::function<Result<uint32_t>()>;
    // `add` gives the stream its number. Errors: full (segments for its reserve), what `add`
    // returns.
    virtual Result<void> add_stream(StreamEntry entry, const AddStreamRow& add) = 0;
    // Errors: pinned (somebody holds the stream), what `change` returns.
    virtual Result<void> remove_stream(const std::string& name, const Change& change) = 0;
    virtual Result<ServiceId> add_service(uint32_t stream, HoldFrom from, const AddRow& add) = 0;
    virtual Result<void> remove_service(uint32_t stream, ServiceId service,
                                        const Change& change) = 0;

    // Raises a service's mark. Errors: invalid_argument, read_only, failed, io.
    virtual Result<void> release(ServiceId service, Lsn to) = 0;
    // Errors: read_only, failed, io.
    virtual Result<void> change_archive(const format::ArchiveRow& row) = 0;
    virtual Result<void> change_run(uint64_t run) = 0;
    virtual Lsn mark(ServiceId service) const = 0;

    // Errors: failed (a write-back failed; the pool takes no change until it is opened again).
    virtual Result<void> healthy() const = 0;
    virtual uint32_t segments_total() const = 0;
    virtual uint32_t segments_free() const = 0;
    virtual uint32_t segments_kept_back() const = 0;
    virtual std::vector<Damage> check() const = 0;
    virtual Result<void> close() = 0;
};

}  // namespace cinnabar::log
