// The functions of cinnabar_rpc.h. They are in a plug-in beside this module, which is loaded at
// their first use, so that other programs load neither OpenSSL nor libpq. The plug-in uses the
// engine and the handles of this module.
#include <dlfcn.h>

#include <filesystem>

#include "cinnabar_rpc.h"
#include "completions.hpp"
#include "locks/blocked_workers.hpp"

namespace cinnabar::python {

namespace {

using Text = std::optional<std::string>;
using Files = std::tuple<Text, Text, Text>;

constexpr uint32_t kSignalCheckMs = 100;

// The GIL guards the handle.
void* plugin_function(const char* name) {
    static void* plugin = nullptr;
    if (plugin == nullptr) {
        const py::object path = py::module_::import("os").attr("fsencode")(
            py::module_::import("cinnabar_log._native").attr("__file__"));
        const auto file =
            std::filesystem::path(path.cast<std::string>()).replace_filename("_rpc_plugin.so");
        plugin = ::dlopen(file.c_str(), RTLD_NOW | RTLD_LOCAL);
    }
    if (void* const function = plugin != nullptr ? ::dlsym(plugin, name) : nullptr) return function;
    throw py::import_error(std::string(::dlerror()) +  // NOLINT(concurrency-mt-unsafe)
                           "; RpcNode needs a build with libprotobuf-dev and libasio-dev, and "
                           "Postgres also with libpq-dev (tools/setup --build)");
}

// NOLINTNEXTLINE(cppcoreguidelines-macro-usage): it needs both the type and the name.
#define PLUGIN(function)                                          \
    ([] {                                                         \
        static void* found = nullptr;                             \
        if (found == nullptr) found = plugin_function(#function); \
        return reinterpret_cast<decltype(&(function))>(found);    \
    }())

const char* text_or_null(const Text& text) {
    return text ? c_text(*text) : nullptr;
}

cnb_certificates c_certificates(const Files& files) {
    const auto& [authority, certificate, key] = files;
    return {text_or_null(authority), text_or_null(certificate), text_or_null(key)};
}

// `handlers` keeps the program's handlers alive while the node is open.
py::object open_rpc_node(const Text& path, const py::tuple& node,
                         const std::vector<std::pair<std::string, Text>>& peers, uint32_t flags,
                         const Files& certificates, const Text& revocation_list,
                         const std::tuple<Text, Text, Files, uint32_t>& etcd,
                         uint64_t payload_bytes_max, const Text& ucx_transports,
                         uint32_t early_vote,
                         const std::vector<std::pair<std::string, uint32_t>>& early_votes,
                         const py::list& handlers) {
    std::vector<cnb_peer> c_peers;
    c_peers.reserve(peers.size());
    for (const auto& [address, identity] : peers)
        c_peers.push_back({c_text(address), text_or_null(identity)});
    std::vector<cnb_early_vote> c_early_votes;
    c_early_votes.reserve(early_votes.size());
    for (const auto& [name, when] : early_votes) c_early_votes.push_back({c_text(name), when});
    const auto& [endpoints, prefix, etcd_files, etcd_timeout_ms] = etcd;
    const cnb_rpc_options rpc{.size = sizeof rpc,
                              .peers = c_peers.data(),
                              .peer_count = c_peers.size(),
                              .flags = flags,
                              .etcd_timeout_ms = etcd_timeout_ms,
                              .certificates = c_certificates(certificates),
                              .revocation_list = text_or_null(revocation_list),
                              .etcd_endpoints = text_or_null(endpoints),
                              .etcd_prefix = text_or_null(prefix),
                              .etcd_certificates = c_certificates(etcd_files),
                              .payload_bytes_max = payload_bytes_max,
                              .ucx_transports = text_or_null(ucx_transports),
                              .on_notice = nullptr,  // The node's options have it.
                              .context = nullptr,
                              .early_vote = early_vote,
                              .early_votes = c_early_votes.data(),
                              .early_vote_count = c_early_votes.size()};
    const NodeArguments arguments(node);
    cnb_node* opened = nullptr;
    blocking(PLUGIN(cnb_rpc_open), text_or_null(path), arguments.options(), &rpc, &opened);
    return Handle::make(opened, py::make_tuple(node, handlers));
}

int32_t code_named(const std::string& name) {
    if (const std::string_view own = "program "; name.starts_with(own))
        return CNB_PROGRAM_ERROR(std::stoi(name.substr(own.size())));
    for (int32_t code = CNB_E_INVALID_ARGUMENT; code >= CNB_E_CANCELLED; --code)
        if (name == cnb_error_name(code)) return code;
    return CNB_E_FAILED;
}

// Python would discard the state of this thread, with its threading.local, after each callback.
class ThreadState {
  public:
    ThreadState() = default;
    ThreadState(const ThreadState&) = delete;
    ~ThreadState() {
        if (Py_IsInitialized() != 0)
            called_back([] { return PyGILState_Release(PyGILState_LOCKED), CNB_OK; });
    }

  private:
    [[maybe_unused]] const PyGILState_STATE kept_ = PyGILState_Ensure();
};

// The Python function returns the name of an error or None, the reply or message, and whether the
// transaction is doomed.
int32_t run_handler(void* context, cnb_request* request, cnb_tid tid, cnb_bytes payload) {
    constexpr int32_t kDooms = -1;
    int32_t result = kDooms;
    called_back([&] {
        thread_local const ThreadState state;
        const py::tuple answer =
            call_python(object_at(context), reinterpret_cast<uintptr_t>(request), tid_of(tid),
                        copy_of(payload));
        const Buffer reply(answer[1]);
        if (PLUGIN(cnb_request_reply)(request, reply.data(), reply.size()) != CNB_OK) return CNB_OK;
        if (answer[2].cast<bool>()) PLUGIN(cnb_request_doom)(request);
        result = answer[0].is_none() ? CNB_OK : code_named(answer[0].cast<std::string>());
        return CNB_OK;
    });
    return result;
}

// The library lends a request, so Python has only its number, and never closes it.
cnb_request* request_at(uintptr_t number) {
    return reinterpret_cast<cnb_request*>(number);  // NOLINT(performance-no-int-to-ptr)
}

// The program's handler is in the loop, under the token.
struct LoopHandler {
    std::shared_ptr<Completions> loop;
    uint64_t token = 0;
    decltype(&cnb_responder_respond) respond = PLUGIN(cnb_responder_respond);
};

void pass_to_loop(void* context, cnb_responder* responder, cnb_tid tid, cnb_bytes payload) {
    constexpr std::string_view kGone = "the event loop of the handler is closed, or does not run";
    const LoopHandler& handler = *static_cast<LoopHandler*>(context);
    if (handler.loop->add_call(handler.token, responder, tid, payload)) return;
    handler.respond(responder, CNB_E_UNAVAILABLE, kGone.data(), kGone.size(), 0);
    cnb_close(responder);
}

PyObject* find_deadlocked_workers = nullptr;

void inspect_workers(std::vector<BlockedWorker>& workers) {
    called_back_whole([&] {
        py::list described;
        for (const BlockedWorker& worker : workers)
            described.append(py::make_tuple(worker.thread, worker.owners, worker.holders));
        const py::set deadlocked = call_python(find_deadlocked_workers, described);
        for (BlockedWorker& worker : workers)
            worker.is_deadlocked = deadlocked.contains(worker.thread);
        return CNB_OK;
    });
}

// They are 0 after the handler has returned.
OwnerKeys owner_keys(const py::int_& handle, bool is_async) {
    const HandlerScope::Handler handler{PyLong_AsVoidPtr(handle.ptr()), is_async};
    OwnerKeys keys = {};
    without_gil([&] {
        handler.try_run([&] {
            keys = keys_of_current_handler();
            return CNB_OK;
        });
        return CNB_OK;
    });
    return keys;
}

void prepare_handlers(py::handle tid_type, py::handle running_variable,
                      py::handle find_deadlocked) {
    if (HandlerScope::hooks.tid_type != nullptr) return;
    find_deadlocked_workers = find_deadlocked.inc_ref().ptr();
    set_worker_inspector(inspect_workers);
    HandlerScope::hooks = {tid_type.inc_ref().ptr(), PyUnicode_InternFromString("_handler"),
                           running_variable.inc_ref().ptr(), PLUGIN(cnb_request_within),
                           PLUGIN(cnb_responder_within)};
}

// Returns what must live as long as the node.
py::capsule handle_in_loop(Completions& loop, uint64_t token, const Handle& node,
                           const std::string& name) {
    auto handler = std::make_unique<LoopHandler>(LoopHandler{loop.shared_from_this(), token});
    py::capsule owner(handler.get(), [](void* one) { delete static_cast<LoopHandler*>(one); });
    blocking(PLUGIN(cnb_rpc_handle_async), node, c_text(name), pass_to_loop, handler.release());
    return owner;
}

void add_responders(py::module_& module) {
    module.def("rpc_prepare_handlers", prepare_handlers);
    module.def("rpc_owner_keys", owner_keys);
    module.def("rpc_handle_async", handle_in_loop);
    module.def("responder_number", [](const Handle& responder) {
        return reinterpret_cast<uintptr_t>(static_cast<cnb_responder*>(responder));
    });
    module.def("responder_respond", [](const Handle& responder, const Text& error, py::handle data,
                                       bool dooms) {
        const Buffer bytes(data);
        blocking(PLUGIN(cnb_responder_respond), responder, error ? code_named(*error) : CNB_OK,
                 bytes.data(), bytes.size(), dooms ? uint32_t{CNB_RESPOND_DOOM} : 0U);
    });
    module.def("responder_time_left", [](const Handle& responder) {
        uint64_t time_ms = 0;
        check(PLUGIN(cnb_responder_get_state)(responder, &time_ms, nullptr));
        return time_ms;
    });
    module.def("responder_is_caller_gone", [](const Handle& responder) {
        uint32_t is_gone = 0;
        blocking(PLUGIN(cnb_responder_get_state), responder, nullptr, &is_gone);
        return is_gone != 0;
    });
    module.def("responder_caller", [](const Handle& responder) {
        uint64_t node = 0;
        check(PLUGIN(cnb_responder_get_caller)(responder, &node, nullptr));
        return node;
    });
    module.def("responder_client", [](const Handle& responder) {
        cnb_tid tid = {};
        blocking(PLUGIN(cnb_responder_client), responder, &tid);
        return tid_of(tid);
    });
}

void add_waits(py::module_& module) {
    module.def("rpc_wait_for_async", [](Completions& loop, uint64_t token, const Handle& node,
                                        const std::string& peer, uint32_t time_ms) {
        const auto wait_for = PLUGIN(cnb_rpc_wait_for_async);
        const char* const address = c_text(peer);
        loop.start(token, false, [&](void* context) {
            return without_gil(
                [&] { return wait_for(node, address, time_ms, Completions::report, context); });
        });
    });
    module.def("rpc_call_async", [](Completions& loop, uint64_t token, const Handle& node,
                                    const Tid& tid, const std::string& peer,
                                    const std::string& name, py::handle data, uint32_t timeout_ms) {
        const auto call = PLUGIN(cnb_rpc_call_async);
        const Buffer bytes(data);
        const char *const address = c_text(peer), *const method = c_text(name);
        loop.start(token, false, [&](void* context) {
            return without_gil([&] {
                return call(node, c_tid(tid), address, method, bytes.data(), bytes.size(),
                            timeout_ms, Completions::report_reply, context);
            });
        });
    });
}

py::bytes wait_for_reply(const Handle& call) {
    cnb_bytes reply = {};
    while (blocking(PLUGIN(cnb_call_wait), call, kSignalCheckMs, &reply) == CNB_END)
        if (PyErr_CheckSignals() != 0) throw py::error_already_set();
    return bytes_of(reply);
}

py::tuple execute(const Handle& database, const Tid& tid, const std::string& sql,
                  const std::vector<Text>& parameters) {
    std::vector<const char*> texts(parameters.size());
    std::ranges::transform(parameters, texts.begin(), text_or_null);
    cnb_postgres_rows* rows = nullptr;
    blocking(PLUGIN(cnb_postgres_execute), database, c_tid(tid), c_text(sql), texts.data(),
             texts.size(), &rows);
    const Handle owner(rows, {});
    size_t row_count = 0, column_count = 0;
    const char* command = nullptr;
    uint64_t affected = 0;
    check(PLUGIN(cnb_postgres_rows_describe)(rows, &row_count, &column_count, &command, &affected));
    py::list values;
    for (size_t row = 0; row < row_count; ++row) {
        py::tuple fields(column_count);
        for (size_t column = 0; column < column_count; ++column) {
            const char* value = nullptr;
            check(PLUGIN(cnb_postgres_rows_get)(rows, row, column, &value));
            fields[column] = value != nullptr ? py::object(py::str(value)) : py::none();
        }
        values.append(fields);
    }
    return py::make_tuple(values, str_of(command), affected);
}

}  // namespace

void add_rpc(py::module_& module) {
    add_responders(module);
    add_waits(module);
    module.def("rpc_open", open_rpc_node);
    module.def(
        "rpc_add_peer", [](const Handle& node, const std::string& address, const Text& identity) {
            blocking(PLUGIN(cnb_rpc_add_peer), node, c_text(address), text_or_null(identity));
        });
    module.def("rpc_remove_peer", [](const Handle& node, const std::string& address) {
        blocking(PLUGIN(cnb_rpc_remove_peer), node, c_text(address));
    });
    module.def("rpc_run_round", [](const Handle& node) {
        return blocking(PLUGIN(cnb_rpc_run_round), node) == CNB_OK;
    });
    module.def("rpc_stop_leading",
               [](const Handle& node) { blocking(PLUGIN(cnb_rpc_stop_leading), node); });
    module.def("rpc_descriptor", [](const Handle& node) {
        int32_t descriptor = -1;
        blocking(PLUGIN(cnb_rpc_get_descriptor), node, &descriptor);
        return descriptor;
    });
    module.def("rpc_serve", [](const Handle& node, const std::string& address) {
        uint32_t port = 0;
        blocking(PLUGIN(cnb_rpc_serve), node, c_text(address), &port);
        return port;
    });
    module.def("rpc_wait_for", [](const Handle& node, const std::string& peer, uint32_t time_ms) {
        blocking(PLUGIN(cnb_rpc_wait_for), node, c_text(peer), time_ms);
    });
    module.def("rpc_handle", [](const Handle& node, const std::string& name, py::handle handler) {
        blocking(PLUGIN(cnb_rpc_handle), node, c_text(name), run_handler, handler.ptr());
    });
    module.def("request_caller", [](uintptr_t request) {
        uint64_t node = 0;
        check(PLUGIN(cnb_request_get_caller)(request_at(request), &node, nullptr));
        return node;
    });
    module.def("request_client", [](uintptr_t request) {
        cnb_tid tid = {};
        blocking(PLUGIN(cnb_request_client), request_at(request), &tid);
        return tid_of(tid);
    });
    module.def("rpc_start_call", [](const Handle& node, const Tid& tid, const std::string& peer,
                                    const std::string& name, py::handle data, uint32_t timeout_ms) {
        const Buffer bytes(data);
        cnb_call* call = nullptr;
        while (blocking(PLUGIN(cnb_rpc_start_call), node, c_tid(tid), c_text(peer), c_text(name),
                        bytes.data(), bytes.size(), timeout_ms, kSignalCheckMs, &call) == CNB_END) {
            if (PyErr_CheckSignals() != 0) throw py::error_already_set();
            if (timeout_ms != 0)
                timeout_ms = std::max(timeout_ms, kSignalCheckMs + 1) - kSignalCheckMs;
        }
        return Handle::make(call, node.self());
    });
    module.def("call_wait", wait_for_reply);
}

void add_postgres(py::module_& module) {
    module.def("postgres_open", [](const std::string& name, const std::string& connection,
                                   uint32_t timeout_ms, uint32_t idle_time_ms, uint32_t most) {
        const cnb_postgres_options options{
            sizeof options, c_text(connection), timeout_ms, idle_time_ms, most, 0};
        cnb_participant* database = nullptr;
        check(PLUGIN(cnb_postgres_open)(c_text(name), &options, &database));
        return Handle::make(database);
    });
    module.def("postgres_execute", execute);
    module.def("postgres_wait_until_settled", [](const Handle& database, uint32_t time_ms) {
        blocking(PLUGIN(cnb_postgres_wait_until_settled), database, time_ms);
    });
    module.def("postgres_sqlstate", [](const std::string& message) {
        std::array<char, 6> state = {};
        check(PLUGIN(cnb_postgres_sqlstate)(message.c_str(), state.data()));
        return std::string(state.data());
    });
}

}  // namespace cinnabar::python
