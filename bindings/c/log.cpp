#include "log.hpp"

#include "arguments.hpp"
#include "cinnabar/log_metrics.hpp"
#include "reports.hpp"

namespace cinnabar::c {

CreateOptions create_options_of(const cnb_create_options* options) {
    const cnb_create_options stated =
        grown_options_of(options, offsetof(cnb_create_options, max_pool_bytes));
    CreateOptions create;
    take(create.pool_bytes, stated.pool_bytes);
    take(create.segment_bytes, stated.segment_bytes);
    create.max_pool_bytes = stated.max_pool_bytes;
    return create;
}

OpenOptions open_options_of(const cnb_open_options* options, InCallback::Of whose) {
    const cnb_open_options stated =
        grown_options_of(options, offsetof(cnb_open_options, force_lazy_within_ms));
    OpenOptions open;
    open.read_only = stated.read_only != 0;
    open.emulate = choice_of(stated.emulate, Emulate::byte, "emulate");
    open.modelled = {stated.modelled_fence_ns, stated.modelled_line_ns};
    take(open.lock_timeout, stated.lock_timeout_ms);
    take(open.spare_segments, stated.spare_segments);
    open.forced_cached = stated.forced_cached != 0;
    open.low_space_segments = stated.low_space_segments;
    take(open.force_lazy_within, stated.force_lazy_within_ms);
    if (stated.on_low_space != nullptr)
        open.on_low_space = [stated, whose](const LowSpace& low) {
            const InCallback inside(whose);
            stated.on_low_space(stated.context, low.stream.c_str(), low.segments_free,
                                low.holder.c_str());
        };
    return open;
}

extern "C" {

uint32_t cnb_abi_version(void) {
    return CNB_ABI_VERSION;
}

const char* cnb_version(void) {
    return CINNABAR_VERSION;
}

int32_t cnb_close(void* handle) {
    return guarded([&] { close_handle(handle); });
}

int32_t cnb_log_create(const char* path, const cnb_create_options* options) {
    return guarded([&] { must(Log::create(given(path, "path"), create_options_of(options))); });
}

int32_t cnb_log_open(const char* path, const cnb_open_options* options, cnb_log** log) {
    return guarded([&] {
        cnb_log*& place = place_for(log);
        const OpenOptions open = open_options_of(options, InCallback::a_call);
        make_handle<HeldLog>(place, nullptr, must(Log::open(given(path, "path"), open)));
    });
}

int32_t cnb_log_info(cnb_log* log, char** json) {
    return guarded([&] { give_copy(json, json_of(Pin<HeldLog>(log)->value)); });
}

int32_t cnb_log_metrics(cnb_log* log, char** text) {
    return guarded([&] { give_copy(text, metrics_text(Pin<HeldLog>(log)->value)); });
}

int32_t cnb_log_check(cnb_log* log, size_t* damaged, char** json) {
    return guarded([&] {
        const std::vector<Damage> damage = must(Pin<HeldLog>(log)->value.check());
        give(damaged, damage.size());
        give_copy(json, json_of(damage));
    });
}

int32_t cnb_log_copy(const char* from, const char* to, uint64_t pool_bytes, char** json) {
    return guarded([&] {
        give_copy(json,
                  json_of(must(copy_pool(given(from, "from"), given(to, "to"), {pool_bytes}))));
    });
}

int32_t cnb_log_salvage(const char* from, const char* to, uint64_t pool_bytes, char** json) {
    return guarded([&] {
        give_copy(json,
                  json_of(must(salvage_pool(given(from, "from"), given(to, "to"), {pool_bytes}))));
    });
}

int32_t cnb_log_grow(cnb_log* log, uint64_t pool_bytes) {
    return guarded([&] { must(Pin<HeldLog>(log)->value.grow(pool_bytes)); });
}

int32_t cnb_log_set_archive(cnb_log* log, const char* folder) {
    return guarded(
        [&] { must(Pin<HeldLog>(log)->value.set_archive(folder != nullptr ? folder : "")); });
}

int32_t cnb_log_get_archive(cnb_log* log, char** folder) {
    return guarded([&] { give_copy(folder, Pin<HeldLog>(log)->value.archive().native()); });
}

int32_t cnb_log_restore(const char* backup, const char* archive, const char* to,
                        const cnb_restore_options* options, char** json) {
    return guarded([&] {
        const cnb_restore_options stated =
            grown_options_of(options, offsetof(cnb_restore_options, allow_unproved));
        RestoreOptions restore{.with_released = stated.with_released != 0,
                               .pool_bytes = stated.pool_bytes,
                               .allow_unproved = stated.allow_unproved != 0};
        if (stated.until != 0 && stated.until != CNB_NO_LSN) restore.until = Lsn{stated.until};
        take(restore.stream, stated.stream);
        take(restore.lock_timeout, stated.lock_timeout_ms);
        const CopyReport report = must(restore_pool(
            given(backup, "backup"), given(archive, "archive"), given(to, "to"), restore));
        give_copy(json, json_of(report));
    });
}

int32_t cnb_log_set_mirror(const char* path, const char* mirror, uint32_t lock_timeout_ms) {
    return guarded([&] {
        const MirrorOptions options{std::chrono::milliseconds(lock_timeout_ms)};
        must(set_mirror(given(path, "path"), mirror != nullptr ? mirror : "", options));
    });
}

int32_t cnb_log_get_mirror(cnb_log* log, char** mirror) {
    return guarded([&] { give_copy(mirror, Pin<HeldLog>(log)->value.mirror().native()); });
}

int32_t cnb_log_repair(const char* path, uint32_t lock_timeout_ms, char** json) {
    return guarded([&] {
        const MirrorOptions options{std::chrono::milliseconds(lock_timeout_ms)};
        give_copy(json, json_of(must(repair_pool(given(path, "path"), options))));
    });
}

int32_t cnb_log_remove_stream(cnb_log* log, const char* name) {
    return guarded([&] { must(Pin<HeldLog>(log)->value.remove_stream(given(name, "name"))); });
}

int32_t cnb_log_add_service(cnb_log* log, const char* stream, const char* name, uint32_t hold_from,
                            uint16_t* service) {
    return guarded([&] {
        const HoldFrom from = choice_of(hold_from, HoldFrom::durable, "hold_from");
        const ServiceId added = must(Pin<HeldLog>(log)->value.add_service(
            given(stream, "stream"), given(name, "name"), from));
        give(service, added.value);
    });
}

int32_t cnb_log_remove_service(cnb_log* log, uint16_t service) {
    return guarded([&] { must(Pin<HeldLog>(log)->value.remove_service({service})); });
}

int32_t cnb_log_release(cnb_log* log, uint16_t service, uint64_t to_lsn) {
    return guarded([&] { must(Pin<HeldLog>(log)->value.release({service}, {to_lsn})); });
}

int32_t cnb_log_new_life(cnb_log* log, uint16_t service, uint32_t* life) {
    return guarded([&] { give(life, must(Pin<HeldLog>(log)->value.new_life({service}))); });
}

int32_t cnb_log_find_service(cnb_log* log, const char* name, uint16_t* service,
                             uint64_t* low_water) {
    return guarded([&] {
        const std::vector<ServiceInfo> all = Pin<HeldLog>(log)->value.services();
        const std::string wanted = given(name, "name");
        const auto found = std::ranges::find(all, wanted, &ServiceInfo::name);
        if (found == all.end())
            refuse(CNB_E_NOT_FOUND, "no service named '" + wanted + "' in this pool");
        give(service, found->service.value);
        give(low_water, found->low_water.value);
    });
}

}  // extern "C"

}  // namespace cinnabar::c
