// Pools, streams, record writers and readers.
#include <list>

#include "border.hpp"

namespace cinnabar::python {

namespace {

using Name = const std::string&;

// A record in the pool itself or in the reader, with a reader that stands on it and that nobody
// else has.
struct View {
    py::object reader;
    cnb_bytes payload;
};

// Of a tuple: flags, service, kind, previous, reservation.
cnb_append_options append_options_of(py::handle stated) try {
    const auto item = [&](int at) { return py::handle(PyTuple_GetItem(stated.ptr(), at)); };
    cnb_reservation* reservation = nullptr;
    if (!item(4).is_none()) reservation = item(4).cast<const Handle&>();
    return {sizeof(cnb_append_options), item(0).cast<uint32_t>(), item(1).cast<uint16_t>(),
            item(2).cast<uint16_t>(),   item(3).cast<uint64_t>(), reservation};
} catch (const py::cast_error&) {
    throw py::value_error(
        "service and kind must be integers from 0 to 65535, and previous must be an LSN");
}

// The GIL guards this count. An append may wait for an open record writer, whose thread needs the
// GIL to end its record, so no append keeps the GIL while there is one.
size_t record_writers = 0;

// It is set during a call that began with the GIL. If the call releases the GIL after all, it
// stores the thread's state there.
thread_local PyThreadState** released_state = nullptr;

// Another thread may begin a record while the callback runs, so the append goes on without the GIL.
void on_low_space(void* context, const char* stream, uint32_t free, const char* holder) {
    PyThreadState** const state = std::exchange(released_state, nullptr);
    called_back_whole([&] {
        return call_python(object_at(context), str_of(stream), free, str_of(holder)), CNB_OK;
    });
    if (state != nullptr && *state == nullptr) *state = PyEval_SaveThread();
    released_state = state;
}

template <class Call>
int32_t with_gil(const Call& call) {
    PyThreadState* state = nullptr;
    released_state = &state;
    const int32_t result = call();
    released_state = nullptr;
    if (state != nullptr) take_gil_back(state);
    return result;
}

// To get the GIL back from another thread takes 50,000 forces on persistent memory.
template <class Call>
void blocking_if(bool may_block, const Call& call) {
    check(may_block || record_writers != 0 ? without_gil(call) : with_gil(call));
}

uint64_t append(const Handle& stream, bool may_block, py::handle record, py::handle options) {
    const Buffer bytes(record);
    const cnb_append_options how = append_options_of(options);
    uint64_t lsn = 0;
    blocking_if(may_block || bytes.size() > kBytesWithGil,
                [&] { return cnb_stream_append(stream, bytes.data(), bytes.size(), &how, &lsn); });
    return lsn;
}

// The buffers of an iterable, which stay exported while this object exists.
struct Buffers {
    explicit Buffers(const py::iterable& objects) {
        for (const py::handle object : objects) {
            const Buffer& bytes = held.emplace_back(object);
            all.push_back({bytes.data(), bytes.size()});
            total_bytes += bytes.size();
        }
    }

    std::list<Buffer> held;
    std::vector<cnb_bytes> all;
    size_t total_bytes = 0;
};

uint64_t gather(const Handle& stream, bool may_block, const py::iterable& pieces,
                py::handle options) {
    const Buffers buffers(pieces);
    const cnb_append_options how = append_options_of(options);
    uint64_t lsn = 0;
    blocking_if(may_block || buffers.total_bytes > kBytesWithGil, [&] {
        return cnb_stream_gather(stream, buffers.all.data(), buffers.all.size(), &how, &lsn);
    });
    return lsn;
}

std::vector<uint64_t> append_batch(const Handle& stream, bool may_block,
                                   const py::iterable& records, py::handle options) {
    const Buffers buffers(records);
    const cnb_append_options how = append_options_of(options);
    std::vector<uint64_t> lsns(buffers.all.size());
    blocking_if(may_block || buffers.total_bytes > kBytesWithGil, [&] {
        return cnb_stream_append_batch(stream, buffers.all.data(), lsns.size(), &how, lsns.data(),
                                       nullptr);
    });
    return lsns;
}

std::optional<uint64_t> append_many(const Handle& stream, py::handle records, size_t record_bytes,
                                    py::handle options) {
    const Buffer bytes(records);
    const cnb_append_options how = append_options_of(options);
    size_t count = 0;
    uint64_t last = 0;
    try {
        blocking(cnb_stream_append_many, stream, bytes.data(), bytes.size(), record_bytes, &how,
                 &count, &last);
    } catch (const py::error_already_set& error) {
        error.value().attr("appended") = count;
        throw;
    }
    return count == 0 ? std::nullopt : std::optional(last);
}

py::object begin_record(const Handle& stream, py::handle options) {
    const cnb_append_options how = append_options_of(options);
    const py::capsule counted(&record_writers, [](void*) { --record_writers; });
    ++record_writers;
    const py::tuple needs = py::make_tuple(stream.self(), counted);
    cnb_record_writer* writer = nullptr;
    blocking(cnb_stream_begin_record, stream, &how, &writer);
    return Handle::make(writer, needs);
}

py::object open_reader(const Handle& stream, std::optional<uint64_t> from, bool published) {
    cnb_reader* reader = nullptr;
    const uint32_t up_to = published ? CNB_UP_TO_PUBLISHED : CNB_UP_TO_DURABLE;
    blocking(cnb_reader_open, stream, from.value_or(CNB_NO_LSN), up_to, &reader);
    return Handle::make(reader, stream.self());
}

cnb_record empty_record() {
    cnb_record record = {};
    record.size = sizeof record;
    return record;
}

// Its fields as the package's Record has them.
py::object record_fields(const cnb_record& record, const py::object& payload) {
    return py::make_tuple(record.lsn, payload, record.origin, record.service, record.kind,
                          record.previous == 0 ? std::nullopt : std::optional(record.previous),
                          record.forced != 0, record.known_durable != 0);
}

py::object copied_fields(const cnb_record& record, bool with_payload) {
    return record_fields(record, copy_of(with_payload ? record.payload : cnb_bytes{}));
}

// All payloads are copied first. Making a tuple may start the garbage collector, and a finalizer
// may close the reader.
py::list next_records(const Handle& reader, size_t capacity, bool with_payload) {
    std::vector<cnb_record> records(capacity, empty_record());
    size_t count = 0;
    blocking(cnb_reader_next_many, reader, records.data(), capacity, &count);
    std::vector<py::bytes> payloads(count);
    for (size_t i = 0; with_payload && i < count; ++i) payloads[i] = copy_of(records[i].payload);
    py::list all;
    for (size_t i = 0; i < count; ++i) all.append(record_fields(records[i], payloads[i]));
    return all;
}

template <auto get>
py::bytes path_of(const Handle& log) {
    char* path = nullptr;
    blocking(get, log, &path);
    return std::unique_ptr<char, void (*)(void*)>(path, std::free).get();
}

}  // namespace

cnb_open_options open_options_of(const py::tuple& options) try {
    const auto number = [&](size_t at) { return options[at].cast<uint32_t>(); };
    return {.size = sizeof(cnb_open_options),
            .read_only = number(0),
            .emulate = number(1),
            .modelled_fence_ns = number(2),
            .modelled_line_ns = number(3),
            .lock_timeout_ms = number(4),
            .spare_segments = number(5),
            .forced_cached = number(6),
            .low_space_segments = number(7),
            .on_low_space = options[8].is_none() ? nullptr : on_low_space,
            .context = options[8].ptr(),
            .force_lazy_within_ms = number(9)};
} catch (const py::cast_error&) {
    throw py::value_error("numeric Options must be integers from 0 to 2**32 - 1");
}

void add_log(py::module_& module) {
    module.def("log_create", [](Name path, uint64_t pool_bytes, uint64_t segment_bytes,
                                uint64_t max_pool_bytes) {
        const cnb_create_options options{sizeof options, pool_bytes, segment_bytes, max_pool_bytes};
        blocking(cnb_log_create, c_text(path), &options);
    });
    module.def("log_open", [](Name path, const py::tuple& stated) {
        const cnb_open_options options = open_options_of(stated);
        cnb_log* log = nullptr;
        blocking(cnb_log_open, c_text(path), &options, &log);
        return Handle::make(log, stated);
    });
    module.def("log_info", [](const Handle& log) {
        char* json = nullptr;
        blocking(cnb_log_info, log, &json);
        return take_text(json);
    });
    module.def("log_metrics", [](const Handle& log) {
        char* text = nullptr;
        blocking(cnb_log_metrics, log, &text);
        return take_text(text);
    });
    module.def("log_check", [](const Handle& log) {
        char* json = nullptr;
        blocking(cnb_log_check, log, nullptr, &json);
        return take_text(json);
    });
    module.def("log_copy", [](Name from, Name to, uint64_t pool_bytes, bool salvage) {
        char* json = nullptr;
        blocking(salvage ? cnb_log_salvage : cnb_log_copy, c_text(from), c_text(to), pool_bytes,
                 &json);
        return take_text(json);
    });
    module.def("log_add_service", [](const Handle& log, Name stream, Name name, uint32_t from) {
        uint16_t service = 0;
        blocking(cnb_log_add_service, log, c_text(stream), c_text(name), from, &service);
        return service;
    });
    module.def("log_find_service", [](const Handle& log, Name name) {
        std::pair<uint16_t, uint64_t> found;
        blocking(cnb_log_find_service, log, c_text(name), &found.first, &found.second);
        return found;
    });
    module.def("log_remove_service", [](const Handle& log, uint16_t service) {
        blocking(cnb_log_remove_service, log, service);
    });
    module.def("log_release", [](const Handle& log, uint16_t service, uint64_t to) {
        blocking(cnb_log_release, log, service, to);
    });
    module.def("log_new_life", [](const Handle& log, uint16_t service) {
        uint32_t life = 0;
        blocking(cnb_log_new_life, log, service, &life);
        return life;
    });
    module.def("log_remove_stream", [](const Handle& log, Name name) {
        blocking(cnb_log_remove_stream, log, c_text(name));
    });
}

void add_storage(py::module_& module) {
    module.def("log_grow", [](const Handle& log, uint64_t pool_bytes) {
        blocking(cnb_log_grow, log, pool_bytes);
    });
    module.def("log_set_archive", [](const Handle& log, Name folder) {
        blocking(cnb_log_set_archive, log, c_text(folder));
    });
    module.def("log_get_archive", path_of<cnb_log_get_archive>);
    module.def("log_set_mirror", [](Name path, Name mirror, uint32_t lock_timeout_ms) {
        blocking(cnb_log_set_mirror, c_text(path), c_text(mirror), lock_timeout_ms);
    });
    module.def("log_get_mirror", path_of<cnb_log_get_mirror>);
    module.def("log_repair", [](Name path, uint32_t lock_timeout_ms) {
        char* json = nullptr;
        blocking(cnb_log_repair, c_text(path), lock_timeout_ms, &json);
        return take_text(json);
    });
    module.def("log_restore", [](Name backup, Name archive, Name to, uint64_t until, Name stream,
                                 uint64_t pool_bytes, bool with_released, uint32_t lock_timeout_ms,
                                 bool allow_unproved) {
        const cnb_restore_options options{.size = sizeof options,
                                          .until = until,
                                          .stream = c_text(stream),
                                          .pool_bytes = pool_bytes,
                                          .with_released = with_released,
                                          .lock_timeout_ms = lock_timeout_ms,
                                          .allow_unproved = allow_unproved};
        char* json = nullptr;
        blocking(cnb_log_restore, c_text(backup), c_text(archive), c_text(to), &options, &json);
        return take_text(json);
    });
}

void add_backup(py::module_& module) {
    module.def("backup_pool", [](Name path, Name folder, bool allow_partial) {
        const cnb_backup_options options{sizeof options, allow_partial ? 1U : 0U};
        char* json = nullptr;
        blocking(cnb_backup_pool_with, c_text(path), c_text(folder), &options, &json);
        return take_text(json);
    });
    module.def("backup_node", [](const Handle& node, Name folder, bool allow_partial) {
        const cnb_backup_options options{sizeof options, allow_partial ? 1U : 0U};
        char* json = nullptr;
        blocking(cnb_backup_node_with, node, c_text(folder), &options, &json);
        return take_text(json);
    });
    module.def("backup_restore", [](Name folder, Name to, int64_t until_us, uint64_t pool_bytes,
                                    bool with_released, bool allow_partial, bool allow_loss) {
        const cnb_restore_point_options options{sizeof options,
                                                until_us,
                                                pool_bytes,
                                                with_released ? 1U : 0U,
                                                allow_partial ? 1U : 0U,
                                                allow_loss ? 1U : 0U};
        char* json = nullptr;
        blocking(cnb_backup_restore, c_text(folder), c_text(to), &options, &json);
        return take_text(json);
    });
    module.def("backup_verify", [](Name folder) {
        char* json = nullptr;
        blocking(cnb_backup_verify, c_text(folder), &json);
        return take_text(json);
    });
    module.def("backup_prune", [](Name folder, int64_t keep_s, bool dry_run, bool across_gaps) {
        char* json = nullptr;
        blocking(cnb_backup_prune, c_text(folder), keep_s,
                 (dry_run ? uint32_t{CNB_PRUNE_DRY_RUN} : 0U) |
                     (across_gaps ? uint32_t{CNB_PRUNE_ACROSS_GAPS} : 0U),
                 &json);
        return take_text(json);
    });
}

void add_stream(py::module_& module) {
    module.def("stream_open", [](const Handle& log, Name name, uint32_t flags) {
        cnb_stream* stream = nullptr;
        blocking(cnb_stream_open, log, c_text(name), flags, &stream);
        return Handle::make(stream, log.self());
    });
    module.def("stream_append", append);
    module.def("stream_gather", gather);
    module.def("stream_append_many", append_many);
    module.def("stream_append_batch", append_batch);
    module.def("stream_force", [](const Handle& stream, bool may_block, uint64_t lsn) {
        blocking_if(may_block, [&] { return cnb_stream_force(stream, lsn); });
    });
    module.def("stream_wait_durable", [](const Handle& stream, uint64_t lsn, int64_t timeout_ns) {
        blocking(cnb_stream_wait_durable, stream, lsn, timeout_ns);
    });
    module.def("stream_signal_durable", [](const Handle& stream, uint64_t lsn, int event_fd) {
        blocking(cnb_stream_signal_durable, stream, lsn, event_fd);
    });
    module.def("stream_reserve",
               [](const Handle& stream, uint64_t bytes, uint32_t records, bool again) {
                   cnb_reservation* reservation = nullptr;
                   blocking(cnb_stream_reserve, stream, bytes, records, again, &reservation);
                   return Handle::make(reservation, stream.self());
               });
    module.def("reservation_bytes_left", [](const Handle& reservation) {
        uint64_t bytes = 0;
        check(cnb_reservation_bytes_left(reservation, &bytes));
        return bytes;
    });
    module.def("stream_carry_forward", [](const Handle& stream, std::vector<uint64_t> lsns,
                                          std::optional<uint64_t> release_to) {
        blocking(cnb_stream_carry_forward, stream, lsns.data(), lsns.size(),
                 release_to.value_or(CNB_NO_LSN));
        return lsns;
    });
    module.def("stream_locate", [](const Handle& stream, uint64_t origin) {
        uint64_t lsn = 0;
        blocking(cnb_stream_locate, stream, origin, &lsn);
        return lsn;
    });
    module.def("stream_truncate_after", [](const Handle& stream, uint64_t lsn) {
        blocking(cnb_stream_truncate_after, stream, lsn);
    });
    module.def("stream_oldest", [](const Handle& stream) {
        uint64_t lsn = 0;
        blocking(cnb_stream_oldest, stream, &lsn);
        return lsn;
    });
    module.def("stream_state", [](const Handle& stream) {
        cnb_stream_state s = {};
        s.size = sizeof s;
        blocking(cnb_stream_get_state, stream, &s);
        return py::make_tuple(s.low_water, s.oldest_end, s.durable, s.published, s.appended,
                              s.record_bytes_max, s.records, s.forces, s.payload_bytes, s.fences,
                              s.lines, s.bytes);
    });
}

void add_record_writer(py::module_& module) {
    module.def("stream_begin_record", begin_record);
    module.def("record_writer_write", write_to<cnb_record_writer_write>);
    module.def("record_writer_finish", [](const Handle& writer) {
        uint64_t lsn = 0;
        blocking(cnb_record_writer_finish, writer, &lsn);
        return lsn;
    });
}

void add_reader(py::module_& module) {
    py::class_<View>(module, "View", py::buffer_protocol()).def_buffer([](View& view) {
        return py::buffer_info(static_cast<const uint8_t*>(view.payload.data),
                               static_cast<ssize_t>(view.payload.length));
    });
    module.def("reader_open", open_reader);
    // No other thread closes it meanwhile, or reads on.
    module.def("reader_next", [](const Handle& reader, bool with_payload) {
        cnb_record record = empty_record();
        const int32_t result = with_payload
                                   ? blocking(cnb_reader_next, reader, &record)
                                   : blocking(cnb_reader_next_in_pieces, reader, &record, nullptr);
        return result == CNB_END ? py::none() : copied_fields(record, with_payload);
    });
    module.def("reader_wait", [](const Handle& reader, int64_t timeout_ns) {
        return blocking(cnb_reader_wait, reader, timeout_ns) == CNB_OK;
    });
    module.def("reader_next_in_pieces", [](const Handle& reader) -> py::object {
        cnb_record record = empty_record();
        uint64_t bytes = 0;
        if (blocking(cnb_reader_next_in_pieces, reader, &record, &bytes) == CNB_END)
            return py::none();
        return py::make_tuple(copied_fields(record, true), bytes);
    });
    module.def("reader_next_piece", [](const Handle& reader) {
        cnb_bytes piece = {};
        blocking(cnb_reader_next_piece, reader, &piece);
        return copy_of(piece);
    });
    module.def("reader_next_many", next_records);
    module.def("reader_previous", [](const Handle& reader, bool with_payload) {
        cnb_record record = empty_record();
        const int32_t result = blocking(cnb_reader_previous, reader, &record);
        return result == CNB_END ? py::none() : copied_fields(record, with_payload);
    });
    module.def("reader_at", [](const Handle& reader, uint64_t lsn, bool with_payload) {
        cnb_record record = empty_record();
        blocking(cnb_reader_at, reader, lsn, &record);
        return copied_fields(record, with_payload);
    });
    module.def("reader_position", [](const Handle& reader) {
        uint64_t lsn = 0;
        check(cnb_reader_position(reader, &lsn));
        return lsn;
    });
    module.def("stream_view", [](const Handle& stream, uint64_t lsn) -> py::object {
        const py::object reader = open_reader(stream, lsn, true);
        cnb_record record = empty_record();
        if (blocking(cnb_reader_next, reader.cast<const Handle&>(), &record) == CNB_END)
            return py::none();
        return record_fields(record, py::memoryview(py::cast(View{reader, record.payload})));
    });
}

}  // namespace cinnabar::python
