// One member of a libraft cluster on loopback, for the benchmark and the tests. Its state is the
// list of the numbers that have been applied.
//
// The arguments are NAME=VALUE: id, folder, address, store (cinnabar, own, none), and optionally
// servers (ID=ADDRESS,... to bootstrap), pool_bytes, emulate, threshold, trailing, election_ms,
// heartbeat_ms, keeps_lead, quiet and entry_bytes. It answers each line of its input with one line,
// and ends with its input.
//
//   apply N           "applied N STATUS POSITION", when libraft has reported the result
//   measure COUNT     "measured P50_NS" of so many commands, one at a time
//   add ID ADDRESS, promote ID, remove ID, barrier     "done STATUS"
//   state             "state IS_LEADER TERM VOTE LAST_INDEX LAST_STORED APPLIED STATUS CPU_NS"
//   list              "list N..."
#include <algorithm>
#include <climits>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <functional>
#include <iostream>
#include <map>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "cinnabar_libraft.h"

namespace {

struct Member {
    std::map<std::string, std::string> arguments;
    uv_loop_t loop = {};
    uv_poll_t input = {};
    uv_timer_t watch = {};
    raft_uv_transport transport = {};
    raft_io io = {};
    raft_fsm fsm = {};
    struct raft server = {};
    std::string unread;
    std::vector<uint64_t> applied;
    size_t entry_bytes = 0;

    // Without a store, appends complete at the same points of the loop as cinnabar's.
    uv_idle_t before_poll = {};
    uv_check_t after_poll = {};
    std::vector<raft_io_append*> appends;
} member;

uint64_t number(const std::string& name, uint64_t usual = 0) {
    const auto found = member.arguments.find(name);
    return found == member.arguments.end() ? usual : std::stoull(found->second);
}

void check(int status, const char* message) {
    if (status == 0) return;
    std::cerr << "member: " << raft_strerror(status) << ": " << message << "\n";
    std::_Exit(1);
}

template <class... Words>
void answer(const char* first, const Words&... words) {
    std::cout << first;
    ((std::cout << ' ' << words), ...);
    std::cout << std::endl;
}

// --- The state machine --------------------------------------------------------------------------

char filler_of(uint64_t value) {
    return static_cast<char>(value % 251);
}

int apply_entry(raft_fsm*, const raft_buffer* buffer, void** result) {
    const std::string_view bytes(static_cast<const char*>(buffer->base), buffer->len);
    uint64_t value = 0;
    std::memcpy(&value, bytes.data(), sizeof value);
    if (bytes.size() != member.entry_bytes ||
        bytes.find_first_not_of(filler_of(value), sizeof value) != std::string_view::npos)
        check(RAFT_CORRUPT, "an entry has changed");
    *result = reinterpret_cast<void*>(member.applied.size());
    member.applied.push_back(value);
    return 0;
}

int take_snapshot(raft_fsm*, raft_buffer** buffers, unsigned* count) {
    const size_t bytes = member.applied.size() * sizeof(uint64_t);
    *count = 1;
    *buffers = static_cast<raft_buffer*>(raft_malloc(sizeof **buffers));
    **buffers = {raft_calloc(1, bytes + sizeof(uint64_t)), bytes + sizeof(uint64_t)};
    std::ranges::copy(member.applied, static_cast<uint64_t*>((*buffers)->base));
    return 0;
}

// The last word is padding, because libraft does not send an empty snapshot.
int restore(raft_fsm*, raft_buffer* buffer) {
    const auto* const values = static_cast<const uint64_t*>(buffer->base);
    const size_t count = buffer->len / sizeof(uint64_t);
    member.applied.assign(values, values + count - 1);
    raft_free(buffer->base);
    return 0;
}

// --- Requests -----------------------------------------------------------------------------------

using Applied = std::function<void(int status, uint64_t position)>;

void submit(uint64_t value, Applied done) {
    struct Request {
        struct raft_apply apply;
        Applied done;
    };
    auto* const request = new Request{{}, std::move(done)};
    request->apply.data = request;
    const raft_buffer buffer = {raft_malloc(member.entry_bytes), member.entry_bytes};
    std::memset(buffer.base, filler_of(value), buffer.len);
    std::memcpy(buffer.base, &value, sizeof value);
    const auto finish = [](struct raft_apply* apply, int status, void* position) {
        const auto* const finished = static_cast<Request*>(apply->data);
        finished->done(status, reinterpret_cast<uint64_t>(position));
        delete finished;
    };
    if (const int status = raft_apply(&member.server, &request->apply, &buffer, 1, finish)) {
        raft_free(buffer.base);
        finish(&request->apply, status, nullptr);
    }
}

void measure(uint64_t count) {
    static std::vector<uint64_t> times;
    if (count == 0) {
        std::ranges::sort(times);
        answer("measured", times.at(times.size() / 2));
        return times.clear();
    }
    submit(count, [count, began = uv_hrtime()](int status, uint64_t) {
        check(status, "a measured command has failed");
        times.push_back(uv_hrtime() - began);
        measure(count - 1);
    });
}

void change(const std::string& verb, raft_id id, const std::string& address) {
    const auto finish = [](auto* request, int status) {
        answer("done", status);
        delete request;
    };
    struct raft* const server = &member.server;
    if (verb == "barrier") {
        auto* const request = new struct raft_barrier();
        const int status = raft_state(server) == RAFT_LEADER ? raft_barrier(server, request, finish)
                                                             : RAFT_NOTLEADER;
        if (status != 0) finish(request, status);
        return;
    }
    auto* const request = new raft_change();
    // libraft 0.22 aborts at a change that it should refuse, so those are not made.
    const int status = raft_state(server) != RAFT_LEADER              ? RAFT_NOTLEADER
                       : server->configuration_uncommitted_index != 0 ? RAFT_CANTCHANGE
                       : verb == "add"    ? raft_add(server, request, id, address.c_str(), finish)
                       : verb == "remove" ? raft_remove(server, request, id, finish)
                                          : raft_assign(server, request, id, RAFT_VOTER, finish);
    if (status != 0) finish(request, status);
}

void answer_state() {
    timespec cpu = {};
    ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
    struct raft& server = member.server;
    answer("state", raft_state(&server) == RAFT_LEADER, server.current_term, server.voted_for,
           raft_last_index(&server), server.last_stored, member.applied.size(),
           cnb_libraft_status(&member.io, nullptr), cpu.tv_sec * 1'000'000'000 + cpu.tv_nsec);
}

void serve(const std::string& line) {
    std::string verb, address;
    uint64_t value = 0;
    std::istringstream(line) >> verb >> value >> address;
    if (verb == "apply")
        return submit(value, [value](int status, uint64_t position) {
            answer("applied", value, status, position);
        });
    if (verb == "measure") return measure(value);
    if (verb == "state") return answer_state();
    if (verb != "list") return change(verb, value, address);
    std::cout << "list";
    for (const uint64_t applied : member.applied) std::cout << ' ' << applied;
    std::cout << std::endl;
}

void close_all() {
    uv_close(reinterpret_cast<uv_handle_t*>(&member.input), nullptr);
    uv_close(reinterpret_cast<uv_handle_t*>(&member.watch), nullptr);
    raft_close(&member.server, [](struct raft*) {
        member.arguments["store"] == "cinnabar" ? cnb_libraft_close(&member.io)
                                                : raft_uv_close(&member.io);
    });
}

void read_input(uv_poll_t*, int, int) {
    char buffer[4096];
    const ssize_t count = ::read(STDIN_FILENO, buffer, sizeof buffer);
    if (count <= 0) return close_all();
    member.unread.append(buffer, static_cast<size_t>(count));
    for (size_t end = 0; (end = member.unread.find('\n')) != std::string::npos;) {
        serve(member.unread.substr(0, end));
        member.unread.erase(0, end + 1);
    }
}

// --- Starting -----------------------------------------------------------------------------------

void remove_store() {
    uv_idle_init(&member.loop, &member.before_poll);
    uv_check_init(&member.loop, &member.after_poll);
    member.io.truncate = [](raft_io*, raft_index) { return 0; };
    member.io.append = [](raft_io*, raft_io_append* request, const raft_entry*, unsigned,
                          raft_io_append_cb done) {
        const auto complete = [](auto*) {
            uv_idle_stop(&member.before_poll);
            uv_check_stop(&member.after_poll);
            for (raft_io_append* const one : std::exchange(member.appends, {})) one->cb(one, 0);
        };
        request->cb = done;
        member.appends.push_back(request);
        uv_idle_start(&member.before_poll, complete);
        return uv_check_start(&member.after_poll, complete);
    };
}

template <class Transport>
void set_version(Transport& transport) {
    if constexpr (requires { transport.version; }) transport.version = 1;
}

void init_io() {
    const std::string &store = member.arguments["store"], &folder = member.arguments["folder"];
    set_version(member.transport);
    check(raft_uv_tcp_init(&member.transport, &member.loop), member.transport.errmsg);
    cnb_libraft_options options = {};
    options.size = sizeof options;
    options.pool_bytes = options.max_pool_bytes = number("pool_bytes");
    options.segment_bytes = options.pool_bytes == 0 ? 0 : 64 << 10;
    options.emulate = number("emulate") != 0;
    if (number("quiet") != 0) options.report = [](void*, int, const char*) {};
    check(store == "cinnabar"
              ? cnb_libraft_init(&member.io, &member.loop, folder.c_str(), &member.transport,
                                 &options)
              : raft_uv_init(&member.io, &member.loop, folder.c_str(), &member.transport),
          member.io.errmsg);
    raft_uv_set_connect_retry_delay(&member.io, 20);
    if (store == "none") remove_store();
}

void bootstrap() {
    raft_configuration configuration = {};
    raft_configuration_init(&configuration);
    std::istringstream servers(member.arguments["servers"]);
    for (std::string one; std::getline(servers, one, ',');)
        check(raft_configuration_add(&configuration, std::stoull(one), &one[one.find('=') + 1],
                                     RAFT_VOTER),
              one.c_str());
    const int status = configuration.n == 0 ? 0 : raft_bootstrap(&member.server, &configuration);
    check(status == RAFT_CANTBOOTSTRAP ? 0 : status, member.io.errmsg);
    raft_configuration_close(&configuration);
}

// With keeps_lead, a leader does not step down, however long its followers are silent.
void watch_lead(uv_timer_t* timer) {
    constexpr unsigned kHourMs = 3'600'000;
    if (raft_state(&member.server) != RAFT_LEADER) return;
    raft_set_election_timeout(&member.server, kHourMs);
    uv_timer_stop(timer);
}

void start() {
    struct raft* const server = &member.server;
    member.entry_bytes = number("entry_bytes", 256);
    member.fsm.version = 1;
    member.fsm.apply = apply_entry;
    member.fsm.snapshot = take_snapshot;
    member.fsm.restore = restore;
    check(raft_init(server, &member.io, &member.fsm, number("id"),
                    member.arguments["address"].c_str()),
          raft_errmsg(server));
    bootstrap();
    raft_set_heartbeat_timeout(server, static_cast<unsigned>(number("heartbeat_ms", 20)));
    raft_set_election_timeout(server, static_cast<unsigned>(number("election_ms", 300)));
    raft_set_install_snapshot_timeout(server, 1000);
    raft_set_snapshot_threshold(server, static_cast<unsigned>(number("threshold", UINT_MAX)));
    raft_set_snapshot_trailing(server, static_cast<unsigned>(number("trailing", 16)));
    check(raft_start(server), raft_errmsg(server));
    uv_timer_init(&member.loop, &member.watch);
    if (number("keeps_lead") != 0) uv_timer_start(&member.watch, watch_lead, 1, 1);
}

}  // namespace

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    for (const std::string& word : std::vector<std::string>(argv + 1, argv + argc))
        member.arguments[word.substr(0, word.find('='))] = word.substr(word.find('=') + 1);
    std::signal(SIGPIPE, SIG_IGN);
    uv_loop_init(&member.loop);
    init_io();
    start();
    uv_poll_init(&member.loop, &member.input, STDIN_FILENO);
    uv_poll_start(&member.input, UV_READABLE, read_input);
    uv_run(&member.loop, UV_RUN_DEFAULT);
    raft_uv_tcp_close(&member.transport);
}
