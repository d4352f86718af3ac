// KeyValueStore, its snapshots and their cursors.
#include <algorithm>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "arguments.hpp"
#include "cinnabar/key_value_store.hpp"
#include "cinnabar_kv.h"
#include "locking_calls.hpp"
#include "participant.hpp"
#include "reports.hpp"

namespace cinnabar::c {

namespace {

static_assert(CNB_KV_KEY_BYTES_MAX == KeyValueStore::kKeyBytesMax &&
              CNB_KV_VALUE_BYTES_MAX == KeyValueStore::kValueBytesMax);
static_assert(sizeof(cnb_kv_scan_options) == 32, "old programs state this size: take it still");

class StoreMember final : public Member {
  public:
    explicit StoreMember(std::string name) : name_(std::move(name)) {}

    std::string member_name() override { return name_; }
    // An open that has failed may have recovered some rows, so each attempt gets an empty store.
    void add_to(NodeOptions& options) override {
        store_ = std::make_unique<KeyValueStore>(name_);
        options.services.push_back(store_.get());
    }
    // It exists once the member is part of a node.
    KeyValueStore& store() { return *store_; }

  private:
    const std::string name_;
    std::unique_ptr<KeyValueStore> store_;
};

using InStore = InNode<StoreMember>;

struct StatedScan {
    KeyRange keys;
    ScanOptions options;
};

StatedScan scan_from(const cnb_kv_scan_options* options) {
    const cnb_kv_scan_options& stated = options_of(options);
    StatedScan scan{stated.keys != nullptr ? keys_from(stated.keys) : KeyRange::all(),
                    {.reverse = stated.reverse != 0, .mode = lock_mode_from(stated.mode)}};
    take(scan.options.limit, stated.limit);
    return scan;
}

cnb_bytes bytes_for_c(std::string_view bytes) {
    return {bytes.data(), bytes.size()};
}

template <class T>
void give_nothing(T** list, size_t* count) {
    give(list, nullptr);
    give(count, 0);
}

int32_t give_value(std::optional<std::string_view> found, char** value, size_t* length) {
    if (!found) return CNB_END;
    give_copy(value, *found);
    give(length, found->size());
    return CNB_OK;
}

// The bytes follow the list in the same allocation.
void give_rows(const KeyValueStore::Rows& found, cnb_kv_row** rows, size_t* count) {
    if (rows != nullptr) {
        size_t bytes = 0;
        for (const auto& [key, value] : found) bytes += key.size() + value.size();
        cnb_kv_row* next = *rows = allocate_list<cnb_kv_row>(found.size(), bytes);
        char* data = reinterpret_cast<char*>(next + found.size());
        const auto copy = [&](const std::string& field) {
            return cnb_bytes{std::exchange(data, std::ranges::copy(field, data).out), field.size()};
        };
        for (const auto& [key, value] : found) *next++ = {copy(key), copy(value)};
    }
    give(count, found.size());
}

// `scan` passes its argument to a scan. The result of the program's visitor need not be one of
// CNB_E_*, so no Error can carry it.
template <class Scan>
int32_t visit_rows(cnb_kv_visitor visit, void* context, const Scan& scan) {
    given(visit, "visit");
    const uint64_t failed_before = count_failed_calls();
    int32_t result = CNB_OK;
    scan([&](std::string_view key, std::string_view value) {
        const InCallback inside(InCallback::a_call);
        result = visit(context, bytes_for_c(key), bytes_for_c(value));
        return result == CNB_OK;
    });
    if (result >= 0) return CNB_OK;
    note_error(error_of_callback(result, failed_before));
    return result;
}

// The C++ class forbids a renewal beside a read, and beside the node's close. So each read works on
// a copy, which shares the rows, and a renewal pins the node.
class HeldStoreSnapshot final : public Object {
  public:
    static constexpr Kind kKind{"snapshot"};
    HeldStoreSnapshot(KeyValueStore::Snapshot first, cnb_node* node)
        : node_(node), current_(std::move(first)) {}

    KeyValueStore::Snapshot current() {
        const std::lock_guard lock(mutex_);
        return current_;
    }
    // The old rows are freed after the mutex that readers take has been released.
    void renew() {
        const Pin<HeldNode> open(node_);
        const std::lock_guard in_order(renewing_);
        KeyValueStore::Snapshot renewed = current();
        must(renewed.renew());
        const std::lock_guard lock(mutex_);
        std::swap(current_, renewed);
    }

  private:
    cnb_node* const node_;
    std::mutex renewing_;  // Without it, a slow renewal could replace a later one.
    std::mutex mutex_;
    KeyValueStore::Snapshot current_;
};

class HeldStoreCursor final : public Object {
  public:
    static constexpr Kind kKind{"cursor", Threads::one_at_a_time};
    HeldStoreCursor(KeyValueStore::Snapshot snapshot, StatedScan scan)
        : snapshot_(std::move(snapshot)), rest_(std::move(scan)) {}

    // The cursor moves only after the last allocation has succeeded.
    int32_t next(cnb_kv_row** rows, size_t* count) {
        const KeyValueStore::Rows batch = read_batch();
        if (batch.empty()) return CNB_END;
        const bool is_reverse = rest_.options.reverse;
        std::string bound = is_reverse ? batch.back().first : batch.back().first + '\0';
        give_rows(batch, rows, count);
        if (is_reverse)
            rest_.keys.end = std::move(bound);
        else
            rest_.keys.begin = std::move(bound);
        if (rest_.options.limit) *rest_.options.limit -= batch.size();
        batch_rows_ = std::min(2 * batch_rows_, kBatchRowsMax);
        return CNB_OK;
    }

  private:
    static constexpr size_t kBatchRowsMax = 1024;
    static constexpr size_t kBatchBytes = 64 << 10;

    KeyValueStore::Rows read_batch() const {
        KeyValueStore::Rows batch;
        size_t bytes = 0;
        const auto add = [&](std::string_view key, std::string_view value) {
            batch.emplace_back(key, value);
            bytes += key.size() + value.size();
            return batch.size() < batch_rows_ && bytes < kBatchBytes;
        };
        snapshot_.scan(rest_.keys, add, rest_.options);
        return batch;
    }

    const KeyValueStore::Snapshot snapshot_;
    StatedScan rest_;
    size_t batch_rows_ = 16;  // It starts small, because many callers want only the first rows.
};

}  // namespace

extern "C" {

// --- The store ----------------------------------------------------------------------------------

int32_t cnb_kv_open(const char* name, cnb_participant** store) {
    return guarded([&] {
        cnb_participant*& place = place_for(store);
        make_handle<HeldParticipant>(place, nullptr,
                                     std::make_shared<StoreMember>(given(name, "name")));
    });
}

int32_t cnb_kv_get(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                   uint32_t mode, char** value, size_t* length) {
    return guarded([&] {
        give_nothing(value, length);
        const InStore held(store);
        const KeyValueStore::Value found = must(held->store().get(
            tid_from(tid), view_from(key, key_length, "key"), lock_mode_from(mode)));
        return give_value(found, value, length);
    });
}

int32_t cnb_kv_put(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                   const void* value, size_t length) {
    return guarded([&] {
        const InStore held(store);
        must(held->store().put(tid_from(tid), view_from(key, key_length, "key"),
                               view_from(value, length, "value")));
    });
}

int32_t cnb_kv_erase(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length) {
    return guarded([&] {
        const InStore held(store);
        must(held->store().erase(tid_from(tid), view_from(key, key_length, "key")));
    });
}

int32_t cnb_kv_scan(cnb_participant* store, cnb_tid tid, const cnb_kv_scan_options* options,
                    cnb_kv_row** rows, size_t* count) {
    return guarded([&] {
        give_nothing(rows, count);
        const InStore held(store);
        const StatedScan scan = scan_from(options);
        give_rows(must(held->store().scan(tid_from(tid), scan.keys, scan.options)), rows, count);
    });
}

int32_t cnb_kv_visit(cnb_participant* store, cnb_tid tid, const cnb_kv_scan_options* options,
                     cnb_kv_visitor visit, void* context) {
    return guarded([&] {
        const InStore held(store);
        const StatedScan scan = scan_from(options);
        return visit_rows(visit, context, [&](const KeyValueStore::Visit& each) {
            must(held->store().scan(tid_from(tid), scan.keys, each, scan.options));
        });
    });
}

int32_t cnb_kv_checkpoint(cnb_participant* store) {
    return guarded([&] { must(InStore(store)->store().write_checkpoint()); });
}

int32_t cnb_kv_counters(cnb_participant* store, char** json) {
    return guarded([&] {
        give(json, nullptr);
        give_copy(json, json_of(InStore(store)->store().counters()));
    });
}

// --- Waits --------------------------------------------------------------------------------------

int32_t cnb_kv_get_async(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                         uint32_t mode, cnb_kv_value_completion done, void* context) {
    return guarded([&] {
        const InStore held(store);
        given(done, "done");
        const auto begin = [&](const auto& report) {
            return held->store().get_async(tid_from(tid), view_from(key, key_length, "key"),
                                           lock_mode_from(mode), report);
        };
        const auto report = [=](int32_t code, const Result<KeyValueStore::Value>& found) {
            if (!found) return done(context, code, {});
            const KeyValueStore::Value& value = *found;
            value ? done(context, CNB_OK, bytes_for_c(*value)) : done(context, CNB_END, {});
        };
        start_wait_for<KeyValueStore::Value>(held, context, begin, report);
    });
}

int32_t cnb_kv_put_async(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                         const void* value, size_t length, cnb_completion done, void* context) {
    return guarded([&] {
        const InStore held(store);
        start_wait(held, done, context, [&](const auto& report) {
            return held->store().put_async(tid_from(tid), view_from(key, key_length, "key"),
                                           view_from(value, length, "value"), report);
        });
    });
}

int32_t cnb_kv_erase_async(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                           cnb_completion done, void* context) {
    return guarded([&] {
        const InStore held(store);
        start_wait(held, done, context, [&](const auto& report) {
            return held->store().erase_async(tid_from(tid), view_from(key, key_length, "key"),
                                             report);
        });
    });
}

int32_t cnb_kv_scan_async(cnb_participant* store, cnb_tid tid, const cnb_kv_scan_options* options,
                          cnb_kv_rows_completion done, void* context) {
    return guarded([&] {
        const InStore held(store);
        given(done, "done");
        const StatedScan scan = scan_from(options);
        const auto begin = [&](const auto& report) {
            return held->store().scan_async(tid_from(tid), scan.keys, scan.options, report);
        };
        const auto report = [=](int32_t code, const Result<KeyValueStore::Rows>& found) {
            if (!found) return done(context, code, nullptr, 0);
            std::vector<cnb_kv_row> rows;
            const int32_t listed = guarded([&] {
                rows.reserve(found->size());
                for (const auto& [key, value] : *found)
                    rows.push_back({bytes_for_c(key), bytes_for_c(value)});
            });
            done(context, listed, rows.data(), rows.size());
        };
        start_wait_for<KeyValueStore::Rows>(held, context, begin, report);
    });
}

// --- Snapshots ----------------------------------------------------------------------------------

int32_t cnb_kv_snapshot_open(cnb_participant* store, cnb_kv_snapshot** snapshot) {
    return guarded([&] {
        cnb_kv_snapshot*& place = place_for(snapshot);
        const InStore held(store);
        make_handle<HeldStoreSnapshot>(place, nullptr, must(held->store().snapshot()),
                                       held->node.load());
    });
}

int32_t cnb_kv_snapshot_renew(cnb_kv_snapshot* snapshot) {
    return guarded([&] { Pin<HeldStoreSnapshot>(snapshot)->renew(); });
}

int32_t cnb_kv_snapshot_get(cnb_kv_snapshot* snapshot, const void* key, size_t key_length,
                            char** value, size_t* length) {
    return guarded([&] {
        give_nothing(value, length);
        const KeyValueStore::Snapshot rows = Pin<HeldStoreSnapshot>(snapshot)->current();
        return give_value(rows.get(view_from(key, key_length, "key")), value, length);
    });
}

int32_t cnb_kv_snapshot_visit(cnb_kv_snapshot* snapshot, const cnb_kv_scan_options* options,
                              cnb_kv_visitor visit, void* context) {
    return guarded([&] {
        const KeyValueStore::Snapshot rows = Pin<HeldStoreSnapshot>(snapshot)->current();
        const StatedScan scan = scan_from(options);
        return visit_rows(visit, context, [&](const KeyValueStore::Visit& each) {
            rows.scan(scan.keys, each, scan.options);
        });
    });
}

int32_t cnb_kv_cursor_open(cnb_kv_snapshot* snapshot, const cnb_kv_scan_options* options,
                           cnb_kv_cursor** cursor) {
    return guarded([&] {
        cnb_kv_cursor*& place = place_for(cursor);
        const Pin<HeldStoreSnapshot> held(snapshot);
        make_handle<HeldStoreCursor>(place, snapshot, held->current(), scan_from(options));
    });
}

int32_t cnb_kv_cursor_next(cnb_kv_cursor* cursor, cnb_kv_row** rows, size_t* count) {
    return guarded([&] {
        give_nothing(rows, count);
        return Pin<HeldStoreCursor>(cursor)->next(rows, count);
    });
}

}  // extern "C"

}  // namespace cinnabar::c
