// The calls of cinnabar_libraft.h, and the members of raft_io that they replace.
//
// libraft's own backend serves the network through a second raft_io. The program's raft_io keeps
// that backend's `impl`, so that its network members and the calls raft_uv_set_* work unchanged.
// Our state is therefore found through a table.
#include <sys/statvfs.h>

#include <climits>
#include <cstdio>
#include <cstring>
#include <map>
#include <mutex>
#include <random>

#include "cinnabar/log_metrics.hpp"
#include "driver.hpp"

namespace cinnabar::libraft {

namespace {

// libraft's backend writes probes into this folder. The pool is allocated, so a member can start on
// a full disk, and the folder is then in memory.
std::filesystem::path scratch_folder_for(const std::filesystem::path& folder) {
    constexpr uint64_t kFreeMin = 64;  // Blocks, and inodes if they are limited.
    struct statvfs disk = {};
    const bool is_full =
        ::statvfs(folder.c_str(), &disk) == 0 &&
        (disk.f_bavail < kFreeMin || (disk.f_files != 0 && disk.f_favail < kFreeMin));
    if (!is_full || ::access("/dev/shm", W_OK) != 0) return folder / "cinnabar-scratch";
    return "/dev/shm/cinnabar-scratch-" + std::to_string(std::random_device()());
}

struct Backend {
    Backend(raft_io& outer, uv_loop_t& its_loop, Settings its_settings, Health::Report report)
        : io(outer), loop(its_loop), settings(std::move(its_settings)), health(std::move(report)) {}

    raft_io& io;
    uv_loop_t& loop;
    Settings settings;
    const std::filesystem::path scratch = scratch_folder_for(settings.folder.path());
    Health health;
    raft_io network = {};
    std::optional<Driver> driver;  // It exists once raft_init has succeeded.
    raft_io_recv_cb received = nullptr;
    raft_io_close_cb closed = nullptr;
    unsigned parts_closing = 0;
};

struct Table {
    std::mutex mutex;
    std::map<const void*, std::unique_ptr<Backend>> backend_of_impl;
};

// It is never destroyed, because other threads may run their loops while the process exits.
Table& table() {
    static Table* const instance = new Table;
    return *instance;
}

Backend* find(const raft_io* io) {
    if (io == nullptr) return nullptr;
    const std::lock_guard lock(table().mutex);
    const auto found = table().backend_of_impl.find(io->impl);
    return found == table().backend_of_impl.end() ? nullptr : found->second.get();
}

int refuse(raft_io* io, int status, const char* message) {
    std::snprintf(io->errmsg, sizeof io->errmsg, "%s", message);
    return status;
}

int refuse(Backend& backend, const Error& error) {
    return refuse(&backend.io, backend.health.note_refusal(error), error.message.c_str());
}

template <class Body>
int guarded(raft_io* io, const Body& body) {
    try {
        return body(*find(io));
    } catch (const std::bad_alloc&) {
        return refuse(io, RAFT_NOMEM, "out of memory");
    }
}

// --- Opening and closing ------------------------------------------------------------------------

// libraft's backend probes its folder here, and 0.22 would create segments there at the start. It
// does without them if the folder is gone.
int init_network(Backend& backend, raft_id id, const char* address) {
    const std::filesystem::path& scratch = backend.scratch;
    if (::mkdir(scratch.c_str(), 0700) != 0 && errno != EEXIST)
        return refuse(backend, os::failed_to("create", scratch).value());
    const int status = backend.network.init(&backend.network, id, address);
    std::error_code ignored;
    std::filesystem::remove_all(scratch, ignored);
    return status == 0 ? 0 : refuse(&backend.io, status, backend.network.errmsg);
}

int init(raft_io* io, raft_id id, const char* address) {
    return guarded(io, [&](Backend& backend) {
        Result<Storage> storage = Storage::open(backend.settings, id);
        if (!storage) return refuse(backend, storage.error());
#if !defined(RAFT_VERSION_NUMBER) || RAFT_VERSION_NUMBER < 1801
        backend.health.warn(
            "this libraft is older than 0.18.1, and can lose acknowledged entries on any store: "
            "use libraft 0.22, which Debian 13 has");
#endif
        auto writer = std::make_unique<WriterThread>();
        if (auto started = writer->start(); !started) return refuse(backend, started.error());
        if (const int status = init_network(backend, id, address); status != 0) return status;
        backend.driver.emplace(backend.loop, std::move(*storage), std::move(writer),
                               backend.health);
        backend.health.note_success();
        return 0;
    });
}

void receive(raft_io* io, raft_message* message) noexcept {
    Backend& backend = *find(io);
    backend.driver->receive(*message,
                            [&](raft_message& due) { backend.received(&backend.io, &due); });
}

int start(raft_io* io, unsigned milliseconds, raft_io_tick_cb tick, raft_io_recv_cb received) {
    Backend& backend = *find(io);
    backend.received = received;
    raft_io& network = backend.network;
    network.data = io->data;
    const int status = network.start(&network, milliseconds, tick, receive);
    return status == 0 ? 0 : refuse(io, status, network.errmsg);
}

void note_part_closed(raft_io* io) {
    Backend& backend = *find(io);
    if (--backend.parts_closing == 0 && backend.closed != nullptr) backend.closed(&backend.io);
}

void close(raft_io* io, raft_io_close_cb closed) noexcept {
    Backend& backend = *find(io);
    backend.closed = closed;
    backend.parts_closing = 2;
    backend.driver->close([io] { note_part_closed(io); });
    backend.network.close(&backend.network, note_part_closed);
}

// --- Blocking members ---------------------------------------------------------------------------

int load(raft_io* io, raft_term* term, raft_id* voted_for, raft_snapshot** snapshot,
         raft_index* first_index, raft_entry** entries, size_t* count) {
    return guarded(io, [&](Backend& backend) {
        Result<Loaded> loaded = backend.driver->load();
        if (!loaded) return refuse(backend, loaded.error());
        *term = backend.driver->storage().vote().term;
        *voted_for = backend.driver->storage().vote().member;
        *snapshot = loaded->snapshot.release();
        *first_index = loaded->first_index;
        *entries = loaded->entries.release();
        *count = loaded->count;
        for (RaftMemory<char>& batch : loaded->batches) std::ignore = batch.release();
        return 0;
    });
}

template <Result<void> (Storage::*kChange)(const raft_configuration&)>
int configure(raft_io* io, const raft_configuration* configuration) {
    return guarded(io, [&](Backend& backend) {
        if (backend.driver->has_loaded()) return refuse(io, RAFT_BUSY, "the member has started");
        const Result<void> done = (backend.driver->storage().*kChange)(*configuration);
        if (!done && done.error().code == Errc::already_exists)
            return refuse(io, RAFT_CANTBOOTSTRAP, done.error().message.c_str());
        return done ? 0 : refuse(backend, done.error());
    });
}

// A member that has stopped sends nothing, so no other member learns of a vote that is not durable.
int store_vote(raft_io* io, std::optional<raft_term> term, raft_id member) {
    return guarded(io, [&](Backend& backend) {
        if (backend.health.has_stopped()) return 0;
        Storage& storage = backend.driver->storage();
        const Vote vote{term.value_or(storage.vote().term), member};
        if (auto done = attempt([&] { return storage.set_vote(vote); }); !done)
            backend.health.stop(done.error());
        return 0;
    });
}

// --- Asynchronous members -----------------------------------------------------------------------

// libraft 0.22 sends a snapshot that it has asked for even after the close has begun.
int send(raft_io* io, raft_io_send* request, const raft_message* message, raft_io_send_cb sent) {
    return guarded(io, [&](Backend& backend) {
        if (backend.driver->is_closing()) return refuse(io, RAFT_CANCELED, "the member is closing");
        if (!backend.health.has_stopped())
            return backend.network.send(&backend.network, request, message, sent);
        request->cb = sent;
        backend.driver->drop_message(request);
        return 0;
    });
}

int append(raft_io* io, raft_io_append* request, const raft_entry* entries, unsigned count,
           raft_io_append_cb done) {
    request->cb = done;
    return guarded(io, [&](Backend& it) { return it.driver->append(request, {entries, count}); });
}

int truncate(raft_io* io, raft_index index) {
    return guarded(io, [&](Backend& it) { return it.driver->truncate(index); });
}

int put_snapshot(raft_io* io, unsigned trailing, raft_io_snapshot_put* request,
                 const raft_snapshot* snapshot, raft_io_snapshot_put_cb done) {
    request->cb = done;
    return guarded(
        io, [&](Backend& it) { return it.driver->put_snapshot(request, *snapshot, trailing); });
}

int get_snapshot(raft_io* io, raft_io_snapshot_get* request, raft_io_snapshot_get_cb done) {
    request->cb = done;
    return guarded(io, [&](Backend& it) { return it.driver->get_snapshot(request); });
}

// libraft 0.22 refuses commands while a majority reports a low capacity, so it would never reach
// the snapshot that frees space. It also aborts if it wins an election then. So the capacity stays
// high.
template <class Io>
void set_capacity(Io& io) {
    if constexpr (requires { io.capacity; }) io.capacity = USHRT_MAX;
}

void replace_members(raft_io& io, const raft_io& network) {
    void* const data = io.data;
    io = network;
    io.data = data;
    set_capacity(io);
    io.init = init;
    io.start = start;
    io.close = close;
    io.load = load;
    io.bootstrap = configure<&Storage::bootstrap>;
    io.recover = configure<&Storage::recover>;
    io.set_term = [](raft_io* self, raft_term term) { return store_vote(self, term, 0); };
    io.set_vote = [](raft_io* self, raft_id member) { return store_vote(self, {}, member); };
    io.send = send;
    io.append = append;
    io.truncate = truncate;
    io.snapshot_put = put_snapshot;
    io.snapshot_get = get_snapshot;
}

// --- Options ------------------------------------------------------------------------------------

Result<Settings> settings_of(const char* folder, const cnb_libraft_options& stated) {
    std::error_code error;
    const std::filesystem::path path = std::filesystem::absolute(folder, error);
    std::filesystem::path pool = path / "raft.pool";
    if (!error && stated.pool != nullptr) pool = std::filesystem::absolute(stated.pool, error);
    if (error) return os::failed_to("find", folder, error.value());
    RaftOptions options{.accept_copy = stated.accept_copy != 0};
    CreateOptions& create = options.create;
    if (stated.pool_bytes != 0) create.pool_bytes = stated.pool_bytes;
    if (stated.segment_bytes != 0) create.segment_bytes = stated.segment_bytes;
    if (stated.max_pool_bytes != 0) create.max_pool_bytes = stated.max_pool_bytes;
    if (stated.emulate != 0) options.open.emulate = Emulate::cache_line;
    return Settings{Folder(path), pool, options};
}

Health::Report report_of(const cnb_libraft_options& options) {
    return [report = options.report, context = options.context](int status,
                                                                const std::string& message) {
        if (report != nullptr) return report(context, status, message.c_str());
        std::fprintf(stderr, "cinnabar: %s\n", message.c_str());
    };
}

int make_backend(raft_io* io, uv_loop_t* loop, const char* folder, raft_uv_transport* transport,
                 const cnb_libraft_options& options) {
    Result<Settings> settings = settings_of(folder, options);
    if (!settings)
        return refuse(io, status_of(settings.error().code), settings.error().message.c_str());
    // Everything is allocated first, so that no failure leaves libraft's backend behind.
    decltype(Table::backend_of_impl) prepared;
    prepared[io] = std::make_unique<Backend>(*io, *loop, std::move(*settings), report_of(options));
    auto row = prepared.extract(io);
    Table& all = table();
    raft_io& network = row.mapped()->network;
    const int status = raft_uv_init(&network, loop, row.mapped()->scratch.c_str(), transport);
    if (status != 0) return refuse(io, status, network.errmsg);
    replace_members(*io, network);
    row.key() = network.impl;
    const std::lock_guard lock(all.mutex);
    all.backend_of_impl.insert(std::move(row));
    return 0;
}

}  // namespace

extern "C" {

int cnb_libraft_init(raft_io* io, uv_loop_s* loop, const char* folder, raft_uv_transport* transport,
                     const cnb_libraft_options* options) {
    if (io == nullptr) return RAFT_INVALID;
    io->impl = nullptr;
    if (loop == nullptr || folder == nullptr || *folder == '\0' || transport == nullptr)
        return refuse(io, RAFT_INVALID, "the loop, the folder or the transport is missing");
    if (options != nullptr && options->size != sizeof *options)
        return refuse(io, RAFT_INVALID, "the options have an unknown size: set it with sizeof");
    try {
        return make_backend(io, loop, folder, transport,
                            options != nullptr ? *options : cnb_libraft_options());
    } catch (const std::bad_alloc&) {
        return refuse(io, RAFT_NOMEM, "out of memory");
    }
}

void cnb_libraft_close(raft_io* io) {
    if (find(io) == nullptr) return;
    std::unique_lock lock(table().mutex);
    const auto row = table().backend_of_impl.extract(std::exchange(io->impl, nullptr));
    lock.unlock();
    raft_uv_close(&row.mapped()->network);
}

int cnb_libraft_status(raft_io* io, const char** message) {
    const Backend* const backend = find(io);
    if (message != nullptr)
        *message = backend != nullptr ? backend->health.message().c_str()
                                      : "the raft_io is not from cnb_libraft_init";
    return backend != nullptr ? backend->health.status() : RAFT_INVALID;
}

int cnb_libraft_metrics(raft_io* io, char** text) {
    Backend* const backend = find(io);
    if (text == nullptr || backend == nullptr || !backend->driver || backend->driver->is_closing())
        return RAFT_INVALID;
    try {
        *text = ::strdup(metrics_text(backend->driver->storage().log()).c_str());
    } catch (const std::bad_alloc&) {
        *text = nullptr;
    }
    return *text != nullptr ? 0 : RAFT_NOMEM;
}

}  // extern "C"

}  // namespace cinnabar::libraft
