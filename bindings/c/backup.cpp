#include "cinnabar/backup.hpp"

#include "arguments.hpp"
#include "participant.hpp"
#include "reports.hpp"

namespace cinnabar::c {

namespace {

BackupOptions backup_options_of(const cnb_backup_options* options) {
    return {.allow_partial = options_of(options).allow_partial != 0};
}

}  // namespace

extern "C" {

int32_t cnb_backup_pool(const char* path, const char* folder, char** json) {
    return cnb_backup_pool_with(path, folder, nullptr, json);
}

int32_t cnb_backup_pool_with(const char* path, const char* folder,
                             const cnb_backup_options* options, char** json) {
    return guarded([&] {
        give_copy(json, json_of(must(back_up(given(path, "path"), given(folder, "folder"),
                                             backup_options_of(options)))));
    });
}

int32_t cnb_backup_node(cnb_node* node, const char* folder, char** json) {
    return cnb_backup_node_with(node, folder, nullptr, json);
}

int32_t cnb_backup_node_with(cnb_node* node, const char* folder, const cnb_backup_options* options,
                             char** json) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        give_copy(json, json_of(must(back_up(*held->value, given(folder, "folder"),
                                             backup_options_of(options)))));
    });
}

int32_t cnb_backup_restore(const char* folder, const char* to,
                           const cnb_restore_point_options* options, char** json) {
    return guarded([&] {
        const cnb_restore_point_options stated =
            grown_options_of(options, offsetof(cnb_restore_point_options, allow_partial));
        RestorePointOptions restore{.with_released = stated.with_released != 0,
                                    .pool_bytes = stated.pool_bytes,
                                    .allow_partial = stated.allow_partial != 0,
                                    .allow_loss = stated.allow_loss != 0};
        if (stated.until_us != 0)
            restore.until = PointTime(std::chrono::microseconds(stated.until_us));
        give_copy(json,
                  json_of(must(restore_point(given(folder, "folder"), given(to, "to"), restore))));
    });
}

int32_t cnb_backup_verify(const char* folder, char** json) {
    return guarded([&] {
        if (json == nullptr) refuse_argument("json", "is NULL, but only it has the findings");
        give_copy(json, json_of(must(verify_backup(given(folder, "folder")))));
    });
}

int32_t cnb_backup_prune(const char* folder, int64_t keep_s, uint32_t flags, char** json) {
    return guarded([&] {
        check_flags(flags, CNB_PRUNE_DRY_RUN | CNB_PRUNE_ACROSS_GAPS);
        const PruneOptions options{.dry_run = (flags & CNB_PRUNE_DRY_RUN) != 0,
                                   .across_gaps = (flags & CNB_PRUNE_ACROSS_GAPS) != 0};
        give_copy(json, json_of(must(prune_backup(given(folder, "folder"),
                                                  std::chrono::seconds(keep_s), options))));
    });
}

}  // extern "C"

}  // namespace cinnabar::c
