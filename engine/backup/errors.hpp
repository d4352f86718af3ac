// Within this module a failure is a thrown Error. The public calls turn it into a Result.
#pragma once

#include "base/crc32c_path.hpp"
#include "base/refused_resource.hpp"
#include "base/throwing.hpp"
#include "log/parallel.hpp"

namespace cinnabar::backup {

// `doing` completes "cannot".
template <class Call>
auto public_call(const char* doing, const Call& call) {
    return check_crc32c_path().and_then(
        [&] { return catch_refusal(doing, [&] { return caught(call); }); });
}

// Passes each prepare(item) to finish(item, prepared), in order. Both may throw an Error, which
// does not pass through the runner.
template <class Prepare, class Finish>
void run_job(const BulkRunner& runner, const std::string& name, size_t items,
             const Prepare& prepare, const Finish& finish) {
    if (items == 0) return;
    value_of(log::run_in_order(
        runner, name, items, [&](size_t item) { return caught([&] { return prepare(item); }); },
        [&](size_t item, auto& prepared) {
            return caught([&] {
                finish(item, value_of(std::move(prepared)));
                return true;
            });
        }));
}

}  // namespace cinnabar::backup
