// The writer's process. Its threads append, release, grow, change the tables and read, all at once.
// They go on after an error, because a later call must not succeed over the failed write either.
#pragma once

#include "ledger.hpp"

namespace cinnabar::disk_faults {

// Creates the pool with its mirror, streams and services, and closes it.
void create_pool(const Plan& plan);

// Opens the pool, waits for the live reader, and works until Ledger::must_stop.
void run_workload(const Plan& plan, Ledger& ledger);

// Changes all kinds of metadata of the pool, and appends nothing.
void change_metadata(const Plan& plan);

}  // namespace cinnabar::disk_faults
