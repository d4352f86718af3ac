// KeyValueStore::Snapshot.
#include <utility>

#include "cinnabar/key_value_store.hpp"
#include "services/key_value/committed_rows.hpp"
#include "services/key_value/cursors.hpp"

namespace cinnabar {

std::optional<std::string_view> KeyValueStore::Snapshot::get(std::string_view key) const {
    const services::Row* const row = services::find_row(frozen_->version.root, key);
    if (row == nullptr) return {};
    return row->value();
}

void KeyValueStore::Snapshot::scan(const KeyRange& keys, const Visit& visit,
                                   const ScanOptions& options) const {
    // The function may renew this snapshot.
    const std::shared_ptr<const services::FrozenRows> frozen = frozen_;
    services::TreeCursor cursor(frozen->version.root, keys, options.reverse);
    for (size_t left = options.limit.value_or(SIZE_MAX); left > 0 && cursor.row(); --left) {
        if (!visit(cursor.row()->key(), cursor.row()->value())) return;
        cursor.advance();
    }
}

Result<void> KeyValueStore::Snapshot::renew() {
    services::CommittedRows& rows = *frozen_->rows;
    if (!rows.is_current(*frozen_))
        return rows.freeze().map(
            [this](auto&& now) { frozen_ = std::forward<decltype(now)>(now); });
    frozen_->version.pin.touch();
    return {};
}

}  // namespace cinnabar
