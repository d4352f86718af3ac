// Compares what a pool delivers with the ledger. These functions run in a child, and fail it at the
// first difference.
#pragma once

#include "ledger.hpp"

namespace cinnabar::disk_faults {

// Follows all streams beside their writers until `is_over`. A reader may return an error after the
// fault, but never a wrong record. A record that it delivers as durable counts as acknowledged.
void follow_streams(const Plan& plan, Ledger& ledger, Log& log, const std::atomic<bool>& is_over);

// The same with a read-only open, until the writer's process has ended.
void run_live_reader(const Plan& plan, Ledger& ledger);

// Opens the pool for writing, and looks for everything that was acknowledged. The records that the
// open has accepted then count as acknowledged, and so does one new record of each writer.
void verify_and_append(const Plan& plan, Ledger& ledger);

}  // namespace cinnabar::disk_faults
