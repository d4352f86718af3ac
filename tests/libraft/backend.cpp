#include "backend.hpp"

#include <algorithm>
#include <thread>
#include <utility>

namespace cinnabar::libraft {

namespace {

constexpr raft_index kConfigurationIndex = 1;

std::string text_of(const raft_buffer& buffer) {
    return {static_cast<const char*>(buffer.base), buffer.len};
}

std::string text_of(const raft_configuration& configuration) {
    raft_buffer buffer = {};
    EXPECT_EQ(raft_configuration_encode(&configuration, &buffer), 0);
    // libraft 0.15 leaves the padding at the end uninitialised.
    std::string text = text_of(buffer).substr(0, buffer.len - 8);
    raft_free(buffer.base);
    for (unsigned i = 0; i < configuration.n; ++i)
        text += configuration.servers[i].address + std::to_string(configuration.servers[i].role);
    return text;
}

Snapshot take_over(raft_snapshot* snapshot) {
    if (snapshot == nullptr) return {};
    EXPECT_EQ(snapshot->n_bufs, 1U);
    Snapshot copy{snapshot->index, snapshot->term, text_of(snapshot->bufs[0])};
    if (snapshot->configuration.n != 0 || !copy.data.empty()) {
        EXPECT_EQ(text_of(snapshot->configuration), text_of(Configuration()));
        EXPECT_EQ(snapshot->configuration_index, kConfigurationIndex);
    }
    raft_configuration_close(&snapshot->configuration);
    raft_free(snapshot->bufs[0].base);
    raft_free(snapshot->bufs);
    raft_free(snapshot);
    return copy;
}

}  // namespace

Configuration::Configuration() : raft_configuration() {
    raft_configuration_init(this);
    raft_configuration_add(this, 1, "127.0.0.1:1", RAFT_VOTER);
    raft_configuration_add(this, 7, "127.0.0.1:7", RAFT_SPARE);
}

Backend::Backend(const std::filesystem::path& folder, cnb_libraft_options options, raft_id id) {
    uv_loop_init(&loop);
    init_transport(transport_, loop);
    options.size = sizeof options;
    options.context = this;
    options.report = [](void* self, int status, const char* message) {
        if (status != 0) static_cast<Backend*>(self)->reports.emplace_back(status, message);
    };
    open_status_ = cnb_libraft_init(&io, &loop, folder.c_str(), &transport_, &options);
    if (open_status_ == 0) open_status_ = io.init(&io, id, "127.0.0.1:1");
}

void Backend::close() {
    if (std::exchange(is_closed_, true)) return;
    open_status_ == 0 ? io.close(&io, cnb_libraft_close) : cnb_libraft_close(&io);
    uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT_EQ(io.impl, nullptr);
    raft_uv_tcp_close(&transport_);
    EXPECT_EQ(uv_loop_close(&loop), 0);
    for (const Request& request : requests_) EXPECT_TRUE(request.status);
}

std::string Backend::message() {
    const char* text = nullptr;
    cnb_libraft_status(&io, &text);
    return text;
}

int Backend::load(State& state) {
    if (open_status_ != 0) return open_status_;
    raft_snapshot* snapshot = nullptr;
    raft_entry* entries = nullptr;
    size_t count = 0;
    if (const int status =
            io.load(&io, &state.term, &state.vote, &snapshot, &state.first_index, &entries, &count))
        return status;
    state.snapshot = take_over(snapshot);
    for (size_t i = 0; i < count; ++i) {
        EXPECT_EQ(reinterpret_cast<uintptr_t>(entries[i].buf.base) % 8, 0U);
        state.entries.push_back({entries[i].term, text_of(entries[i].buf), entries[i].type});
        if (i + 1 == count || entries[i + 1].batch != entries[i].batch) raft_free(entries[i].batch);
    }
    raft_free(entries);
    return 0;
}

State Backend::load() {
    State state;
    if (load(state) != 0) throw std::runtime_error(message());
    return state;
}

Backend::Request& Backend::new_request() {
    Request& request = requests_.emplace_back();
    request.owner = this;
    request.append.data = request.put.data = &request;
    return request;
}

const Status& Backend::append(std::vector<Entry> entries) {
    Request& request = new_request();
    request.entries = std::move(entries);
    for (Entry& entry : request.entries)
        request.raft_entries.push_back({entry.term,
                                        static_cast<decltype(raft_entry::type)>(entry.type),
                                        {entry.data.data(), entry.data.size()},
                                        nullptr});
    EXPECT_EQ(io.append(&io, &request.append, request.raft_entries.data(),
                        static_cast<unsigned>(request.entries.size()),
                        [](raft_io_append* done, int status) { finish(done->data, status); }),
              0);
    EXPECT_FALSE(request.status);
    return request.status;
}

const Status& Backend::put(Snapshot snapshot, unsigned trailing) {
    Request& request = new_request();
    request.data = std::move(snapshot);
    std::string& data = request.data.data;
    const size_t half = data.size() / 2;
    request.buffers = {{data.data(), half}, {data.data() + half, data.size() - half}};
    request.snapshot = {request.data.index,  request.data.term,      configuration_,
                        kConfigurationIndex, request.buffers.data(), 2};
    EXPECT_EQ(
        io.snapshot_put(&io, trailing, &request.put, &request.snapshot,
                        [](raft_io_snapshot_put* done, int status) { finish(done->data, status); }),
        0);
    EXPECT_FALSE(request.status);
    return request.status;
}

// libraft frees the data of a request that has completed, so it is overwritten here.
void Backend::finish(void* data, int status) {
    Request& request = *static_cast<Request*>(data);
    EXPECT_FALSE(request.status);
    request.status = status;
    for (Entry& entry : request.entries) std::ranges::fill(entry.data, '!');
    std::ranges::fill(request.data.data, '!');
    request.owner->completed.push_back(&request.status);
}

Snapshot Backend::get() {
    std::optional<Snapshot> result;
    raft_io_snapshot_get request = {&result, nullptr};
    const auto done = [](raft_io_snapshot_get* finished, raft_snapshot* snapshot, int status) {
        EXPECT_EQ(status, 0);
        *static_cast<std::optional<Snapshot>*>(finished->data) = take_over(snapshot);
    };
    if (io.snapshot_get(&io, &request, done) != 0) return {};
    run_until([&] { return result.has_value(); });
    return *result;
}

void Backend::run_until(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(2);
    for (run_once(); !condition(); run_once()) {
        if (std::chrono::steady_clock::now() > deadline)
            throw std::runtime_error("timed out; " + message());
        std::this_thread::sleep_for(std::chrono::microseconds(100));
    }
}

int Backend::wait(const Status& status) {
    run_until([&] { return status.has_value(); });
    return *status;
}

}  // namespace cinnabar::libraft
