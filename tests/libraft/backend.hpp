// A raft_io from cnb_libraft_init with a loop of its own, which a test drives as libraft would.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <deque>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar_libraft.h"

namespace cinnabar::libraft {

struct Entry {
    raft_term term = 1;
    std::string data;
    unsigned type = RAFT_COMMAND;

    friend bool operator==(const Entry&, const Entry&) = default;
};

struct Snapshot {
    raft_index index = 0;
    raft_term term = 0;
    std::string data = {};

    friend bool operator==(const Snapshot&, const Snapshot&) = default;
};

struct State {
    raft_term term = 0;
    raft_id vote = 0;
    Snapshot snapshot = {};
    raft_index first_index = 1;
    std::vector<Entry> entries = {};

    raft_index last_index() const { return first_index + entries.size() - 1; }
    friend bool operator==(const State&, const State&) = default;
};

// The configuration of every snapshot and bootstrap here.
struct Configuration : raft_configuration {
    Configuration();
    Configuration(const Configuration&) = delete;
    ~Configuration() { raft_configuration_close(this); }
};

// It is empty until the request has completed.
using Status = std::optional<int>;

class Backend {
  public:
    Backend(const std::filesystem::path& folder, cnb_libraft_options options, raft_id id = 1);
    Backend(const Backend&) = delete;
    ~Backend() { close(); }
    void close();

    int open_status() const { return open_status_; }
    std::string message();
    int load(State& state);
    State load();

    // These return at once. The results stay valid as long as this object.
    const Status& append(std::vector<Entry> entries);
    const Status& put(Snapshot snapshot, unsigned trailing);
    Snapshot get();

    void run_once() { uv_run(&loop, UV_RUN_NOWAIT); }
    void run_until(const std::function<bool()>& condition);
    int wait(const Status& status);

    uv_loop_t loop = {};
    raft_io io = {};
    std::vector<std::pair<int, std::string>> reports;  // These are without the warning.
    std::vector<const Status*> completed;

  private:
    struct Request {
        Backend* owner = nullptr;
        Status status;
        std::vector<Entry> entries;
        std::vector<raft_entry> raft_entries;
        raft_io_append append = {};
        Snapshot data;
        std::vector<raft_buffer> buffers;
        raft_snapshot snapshot = {};
        raft_io_snapshot_put put = {};
    };
    Request& new_request();
    static void finish(void* data, int status);

    raft_uv_transport transport_ = {};
    Configuration configuration_;
    std::deque<Request> requests_;
    int open_status_ = 0;
    bool is_closed_ = false;
};

template <class Transport>
void init_transport(Transport& transport, uv_loop_t& loop) {
    if constexpr (requires { transport.version; }) transport.version = 1;
    ASSERT_EQ(raft_uv_tcp_init(&transport, &loop), 0);
}

}  // namespace cinnabar::libraft
