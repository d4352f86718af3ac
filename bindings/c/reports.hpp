// Reports as JSON, which can grow where a struct of lists could not. The keys are part of the ABI.
#pragma once

#include <string>
#include <vector>

#include "cinnabar/backup.hpp"
#include "cinnabar/copy.hpp"
#include "cinnabar/log.hpp"
#include "cinnabar/mirror.hpp"
#include "cinnabar/status.hpp"

namespace cinnabar::c {

std::string json_of(const Log& log);
std::string json_of(const std::vector<Damage>& damage);
std::string json_of(const NodeCounters& counters);
std::string json_of(const StoreCounters& counters);
std::string json_of(const CopyReport& report);
std::string json_of(const RepairReport& report);
std::string json_of(const BackupReport& report);
std::string json_of(const RestorePointReport& report);
std::string json_of(const VerifyReport& report);
std::string json_of(const PruneReport& report);

}  // namespace cinnabar::c
