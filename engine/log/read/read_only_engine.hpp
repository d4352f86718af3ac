// The streams of a pool that is open read-only, with or without a writer in another process.
#pragma once

#include "log/backup/survey.hpp"
#include "log/engine_base.hpp"
#include "log/read/read_only_stream.hpp"
#include "pool/pool.hpp"

namespace cinnabar::log {

class ReadOnlyEngine final : public ReadableEngine {
  public:
    // Scans the pool as recovery would, unless it has a writer. The functions and the domain are as
    // in ReadOnlyPool, and `known_durable` is as in scan_pool.
    ReadOnlyEngine(std::function<std::shared_ptr<const pool::Space>()> space,
                   std::function<bool()> has_writer, Domain domain, const ParallelFor& parallel_for,
                   OpenReport& report, std::function<Result<void>(bool)> check_not_replaced = {},
                   const StreamEnds& known_durable = {});

    std::shared_ptr<ReadableStream> stream(const std::string& name) override;
    Lsn mark(ServiceId service) const override {
        return Lsn{pool::mark_of(*pool_.space(), service.value - 1U).value_or(0)};
    }
    uint32_t segments_total() const override {
        return static_cast<uint32_t>(pool_.space()->segments.size());
    }
    uint32_t segments_free() const override;
    uint32_t segments_kept_back() const override;
    Result<std::vector<Damage>> check(const BulkRunner& runner) const override;
    Result<void> close() override;

    // What a copy takes: the tables and marks at one moment, and the streams as far as they are
    // durable at a later one. Errors: below_low_water (try again), corrupt.
    Result<PoolSurvey> survey(const std::string& pool_name) const;
    // The same, but beside a writer it does not look for the streams' segments.
    Result<PoolSurvey> survey_ends(const std::string& pool_name) const;

  private:
    std::shared_ptr<ReadOnlyStream> stream_of(const pool::StreamInfo& row) const;
    void read_ends(PoolSurvey& survey) const;

    ReadOnlyPool pool_;
    std::vector<ResolvedStream> scanned_;
    mutable std::mutex mutex_;
    mutable std::map<uint32_t, std::shared_ptr<ReadOnlyStream>> streams_;  // By number.
};

}  // namespace cinnabar::log
