// The streams of a pool that is open read-only, with or without a writer in another process.
//
// While there is a writer, any look at the pool can meet a change half done. So a finding counts as
// corruption only if it is found again, in a segment that was not reused meanwhile.
#pragma once

#include <map>
#include <memory>
#include <mutex>

#include "log/engine_base.hpp"
#include "log/read_only_stream.hpp"
#include "log/survey.hpp"

namespace cinnabar::log {

class ReadOnlyEngine final : public EngineBase {
  public:
    // Scans the pool as recovery would, unless it has a writer. The functions and the domain are as
    // in ReadOnlyPool.
    ReadOnlyEngine(std::function<std::shared_ptr<const pool::Space>()> space,
                   std::function<bool()> has_writer, Domain domain, const ParallelFor& parallel_for,
                   OpenReport& report, std::function<Result<void>(bool)> check_not_replaced = {});

    std::shared_ptr<StreamCoreBase> stream(const std::string& name) override;
    Lsn mark(ServiceId service) const override;
    Result<void> healthy() const override { return {}; }
    uint32_t segments_total() const override {
        return static_cast<uint32_t>(pool_.space()->segments.size());
    }
    uint32_t segments_free() const override;
    uint32_t segments_kept_back() const override;
    std::vector<Damage> check() const override;
    Result<void> close() override;

    // What a copy takes of a pool that has a writer: its tables at one moment, and each stream as
    // far as it is durable after that. Errors: below_low_water (try again), corrupt.
    Result<PoolSurvey> survey() const;

    // LogCore refuses these first.
    Result<void> add_stream(StreamEntry, const AddStreamRow&) override { return refuse(); }
    Result<void> remove_stream(const std::string&, const Change&) override { return refuse(); }
    Result<ServiceId> add_service(uint32_t, HoldFrom, const AddRow&) override { return refuse(); }
    Result<void> remove_service(uint32_t, ServiceId, const Change&) override { return refuse(); }
    Result<void> release(ServiceId, Lsn) override { return refuse(); }
    Result<void> change_archive(const format::ArchiveRow&) override { return refuse(); }
    Result<void> change_run(uint64_t) override { return refuse(); }

  private:
    static tl::unexpected<Error> refuse() {
        return fail(Errc::read_only, "the log was opened read-only; open it for writing");
    }
    std::shared_ptr<ReadOnlyStream> stream_of(const pool::StreamInfo& row) const;
    std::vector<Damage> check_metadata(const std::vector<CheckedStream>& streams) const;
    CheckedStream check_stream(ReadOnlyStream& stream, std::vector<Damage>& damage) const;
    Result<StreamSurvey> survey_stream(const pool::Space& tables,
                                       const pool::StreamInfo& row) const;

    ReadOnlyPool pool_;
    mutable std::mutex mutex_;
    mutable std::map<uint32_t, std::shared_ptr<ReadOnlyStream>> streams_;  // By number.
};

}  // namespace cinnabar::log
