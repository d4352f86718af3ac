// Pools, as the other parts of the ABI need them.
#pragma once

#include "cinnabar/log.hpp"
#include "handles.hpp"

namespace cinnabar::c {

struct HeldLog final : Object {
    static constexpr Kind kKind{"log"};
    explicit HeldLog(Log log) : value(std::move(log)) {}
    Result<void> close() override { return value.close(); }
    Log value;
};

CreateOptions create_options_of(const cnb_create_options* options);
OpenOptions open_options_of(const cnb_open_options* options, InCallback::Of whose);

}  // namespace cinnabar::c
