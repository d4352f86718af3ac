// Nodes, transactions and participants. All of them may wait for a thread that is in a callback.
#include <algorithm>

#include "border.hpp"
#include "completions.hpp"

namespace cinnabar::python {

namespace {

std::vector<cnb_tid> c_tids(const std::vector<Tid>& tids) {
    std::vector<cnb_tid> all(tids.size());
    std::ranges::transform(tids, all.begin(), c_tid);
    return all;
}
py::object fields_of(const cnb_written& one) {
    const py::bytes payload = copy_of(one.payload);
    return py::make_tuple(one.lsn, payload, tid_of(one.tid), one.kind, one.outcome);
}

int32_t recover(void* context, cnb_replay* replay) {
    return called_back([&] {
        return call_python(object_at(context).attr("recover"), Handle::make(replay))
            .cast<int32_t>();
    });
}
int32_t vote(void* context, cnb_tid tid, cnb_question* question) {
    return called_back_whole([&] {
        uint32_t is_early = 0;
        check(cnb_question_is_early(question, &is_early));
        return call_python(object_at(context).attr("vote"), tid_of(tid), Handle::make(question),
                           is_early != 0)
            .cast<int32_t>();
    });
}
void end(void* context, cnb_tid tid, uint32_t how) {
    called_back_whole([&] {
        try {
            return call_python(object_at(context).attr("end"), tid_of(tid), how), CNB_OK;
        } catch (const std::exception&) {
            object_at(context).attr("participant").attr("_cinnabar_missed_an_end") = true;
            throw;
        }
    });
}

template <auto kAppend>
uint64_t append_to(const Handle& handle, py::handle record, uint16_t kind) {
    const Buffer bytes(record);
    uint64_t lsn = 0;
    blocking(kAppend, handle, bytes.data(), bytes.size(), kind, &lsn);
    return lsn;
}

py::object open_node(const std::optional<std::string>& path, const py::tuple& stated) {
    const NodeArguments arguments(stated);
    cnb_node* node = nullptr;
    blocking(cnb_node_open, path ? c_text(*path) : nullptr, arguments.options(), &node);
    return Handle::make(node, stated);
}

// Returns false if the abort is left to the helper thread.
bool abort_transaction(Handle& transaction) {
    if (transaction.could_deadlock()) {
        transaction.is_abandoned = true;
        run_in_helper([kept = transaction.self()] {
            const Handle& handle = kept.cast<const Handle&>();
            without_gil([&] { return cnb_transaction_abort(handle); });
        });
        return false;
    }
    if (transaction.is_abandoned) wait_for_helper();
    blocking(cnb_transaction_abort, transaction);
    transaction.calls_participants = false;
    return true;
}

// Returns true if there is nothing to wait for.
bool abort_transaction_async(Completions& loop, uint64_t token, Handle& transaction) {
    if (transaction.could_deadlock() || transaction.is_abandoned) {
        abort_transaction(transaction);
        return true;
    }
    return loop.start(token, true, [&](void* context) {
        const int32_t result = without_gil(
            [&] { return cnb_transaction_abort_async(transaction, Completions::report, context); });
        if (result >= 0) transaction.calls_participants = false;
        return result;
    });
}

void finish_abandoned(const Handle& transaction) {
    if (!transaction.is_abandoned) return;
    wait_for_helper();
    blocking(cnb_transaction_abort, transaction);
}

}  // namespace

int32_t commit_with(Handle& transaction, const std::function<int32_t()>& commit) {
    if (transaction.could_deadlock() && current_period().holds_state_mutex)
        raise_object(py::module_::import("cinnabar_log.errors")
                         .attr("InvalidArgument")("a transaction cannot commit within apply, save, "
                                                  "load or the function passed to a read: "
                                                  "commit it after that function has returned"));
    finish_abandoned(transaction);
    const bool was_open = std::exchange(transaction.calls_participants, false);
    const int32_t result = without_gil(commit);
    if (result < 0 && result != CNB_E_ABORTED && result != CNB_E_UNDECIDED)
        transaction.calls_participants = was_open;
    return result;
}

NodeArguments::NodeArguments(const py::tuple& stated) try : log_(open_options_of(stated[3])) {
    for (const py::handle one : stated[4])
        participants_.push_back(static_cast<cnb_participant*>(one.cast<const Handle&>()));
    const auto alarm = [](void* context, const char* what) {
        called_back_whole([&] { return call_python(object_at(context), str_of(what)), CNB_OK; });
    };
    options_ = {.size = sizeof options_,
                .id = stated[0].cast<uint64_t>(),
                .restored = stated[1].cast<bool>(),
                .deadline_ms = stated[2].cast<uint32_t>(),
                .log = &log_,
                .participants = participants_.data(),
                .participant_count = participants_.size(),
                .on_alarm = alarm,
                .context = stated[5].ptr(),
                .on_notice = log_notice,
                .lock_timeout_ms = stated[6].cast<uint32_t>(),
                .early_return = stated[7].cast<bool>()};
} catch (const py::cast_error&) {
    throw py::type_error(
        "a node's id must be a positive integer, and `restored` and `early_return` bools");
}

void add_participant(py::module_& module) {
    module.def("participant_open", [](const std::string& name, uint32_t role, bool keeps_records,
                                      bool votes_early, bool has_lock_free_readers,
                                      const py::object& callbacks) {
        const cnb_participant_options options{.size = sizeof options,
                                              .name = c_text(name),
                                              .role = role,
                                              .keeps_records = keeps_records,
                                              .recover = nullptr,
                                              .vote = vote,
                                              .end = end,
                                              .context = callbacks.ptr(),
                                              .recover_in_pieces = recover,
                                              .votes_early = votes_early,
                                              .has_lock_free_readers = has_lock_free_readers};
        cnb_participant* participant = nullptr;
        check(cnb_participant_open(&options, &participant));
        return Handle::make(participant, callbacks);
    });
    module.def("participant_enter", [](const Handle& participant, const Tid& tid) {
        cnb_work* work = nullptr;
        blocking(cnb_participant_enter, participant, c_tid(tid), &work);
        return Handle::make_in_transaction(work);
    });
    module.def("participant_checkpoint",
               [](const Handle& participant, py::handle state, const std::vector<Tid>& open) {
                   const Buffer bytes(state);
                   const std::vector<cnb_tid> tids = c_tids(open);
                   blocking(cnb_participant_checkpoint, participant, bytes.data(), bytes.size(),
                            tids.data(), tids.size());
               });
    module.def("participant_read_back", [](const Handle& participant) {
        const py::list all;
        const auto look = [](void* context, const cnb_written* one) {
            called_back_whole([&] {
                return call_python(object_at(context).attr("append"), fields_of(*one)), CNB_OK;
            });
        };
        blocking(cnb_participant_read_back, participant, +look, all.ptr());
        return all;
    });
    module.def("work_append", append_to<cnb_work_append>);
    module.def("work_force", [](const Handle& work) { blocking(cnb_work_force, work); });
    module.def("work_doom", [](const Handle& work) { blocking(cnb_work_doom, work); });
    module.def("work_note_write", [](const Handle& work) { blocking(cnb_work_note_write, work); });
    module.def("replay_next", [](const Handle& replay) {
        cnb_written one = {};
        one.size = sizeof one;
        return blocking(cnb_replay_next, replay, &one) == CNB_END ? py::none() : fields_of(one);
    });
    module.def("question_append", append_to<cnb_question_append>);
    module.def("question_answer", [](const Handle& question, int32_t given) {
        blocking(cnb_question_answer, question, given);
    });
}

void add_checkpoint(py::module_& module) {
    module.def("participant_begin_checkpoint", [](const Handle& participant,
                                                  const std::vector<Tid>& open) {
        const std::vector<cnb_tid> tids = c_tids(open);
        cnb_checkpoint_writer* writer = nullptr;
        blocking(cnb_participant_begin_checkpoint, participant, tids.data(), tids.size(), &writer);
        return Handle::make(writer);
    });
    module.def("checkpoint_writer_write", write_to<cnb_checkpoint_writer_write>);
    module.def("checkpoint_writer_finish",
               [](const Handle& writer) { blocking(cnb_checkpoint_writer_finish, writer); });
    module.def("replay_checkpoint_bytes", [](const Handle& replay) {
        uint64_t bytes = 0;
        const int32_t result = check(cnb_replay_checkpoint_bytes(replay, &bytes));
        return result == CNB_END ? std::nullopt : std::optional(bytes);
    });
    module.def("replay_next_checkpoint_piece", [](const Handle& replay) {
        cnb_bytes piece = {};
        blocking(cnb_replay_next_checkpoint_piece, replay, &piece);
        return copy_of(piece);
    });
}

void add_breadcrumbs(py::module_& module) {
    module.def("breadcrumb_user", [](const Handle& node, const Tid& tid, const std::string& what,
                                     py::object handler) {
        const auto once = [](void* context) {
            called_back_whole([&] {
                call_python(py::reinterpret_steal<py::object>(static_cast<PyObject*>(context)));
                return CNB_OK;
            });
        };
        uint64_t number = 0;
        const char* const text = c_text(what);
        const int32_t result = without_gil([&] {
            return cnb_breadcrumb_user(node, c_tid(tid), text, +once, handler.ptr(), &number);
        });
        if (result == CNB_OK) handler.release();  // `once` owns it now.
        check(result);
        return number;
    });
    module.def("breadcrumb_temporary_file", [](const Handle& node, const Tid& tid,
                                               const std::string& folder) {
        uint64_t number = 0;
        char* path = nullptr;
        blocking(cnb_breadcrumb_temporary_file, node, c_tid(tid), c_text(folder), &path, &number);
        const std::unique_ptr<char, void (*)(void*)> owner(path, std::free);
        return py::make_tuple(number, py::bytes(path));
    });
    module.def("breadcrumb_child_process", [](const Handle& node, const Tid& tid, int32_t pid) {
        uint64_t number = 0;
        blocking(cnb_breadcrumb_child_process, node, c_tid(tid), pid, &number);
        return number;
    });
    module.def("breadcrumb_reclaim", [](const Handle& node, const Tid& tid, uint64_t number) {
        blocking_whole(Proxies::removed, cnb_breadcrumb_reclaim, node, c_tid(tid), number);
    });
}

void add_node(py::module_& module) {
    module.def("node_open", open_node);
    module.def("node_outcome", [](const Handle& node, const Tid& tid) {
        uint32_t outcome = 0;
        blocking(cnb_node_outcome, node, c_tid(tid), &outcome);
        return outcome;
    });
    module.def("node_on_end", [](const Handle& node, const Tid& tid, uint32_t when,
                                 py::object handler) {
        const auto once = [](void* context, uint32_t how) {
            called_back_whole([&] {
                return call_python(
                           py::reinterpret_steal<py::object>(static_cast<PyObject*>(context)), how),
                       CNB_OK;
            });
        };
        blocking(cnb_node_on_end, node, c_tid(tid), when, +once, handler.ptr());
        handler.release();  // to `once`
    });
    module.def("node_doom", [](const Handle& node, const Tid& tid) {
        blocking(cnb_node_doom, node, c_tid(tid));
    });
    module.def("node_drain", [](const Handle& node, uint32_t time_ms) {
        blocking(cnb_node_drain, node, time_ms);
    });
    module.def("node_remove_participant", [](const Handle& node, const std::string& name) {
        blocking(cnb_node_remove_participant, node, c_text(name));
    });
    module.def("transaction_begin", [](const Handle& node, uint32_t deadline_ms) {
        cnb_transaction* transaction = nullptr;
        cnb_tid tid = {};
        blocking(cnb_transaction_begin, node, deadline_ms, &transaction, &tid);
        return py::make_tuple(Handle::make_in_transaction(transaction), tid_of(tid));
    });
    module.def("transaction_retry",
               [](const Handle& node, const Handle& failed, uint32_t deadline_ms) {
                   cnb_transaction* transaction = nullptr;
                   cnb_tid tid = {};
                   finish_abandoned(failed);
                   blocking(cnb_transaction_retry, node, failed, deadline_ms, &transaction, &tid);
                   return py::make_tuple(Handle::make_in_transaction(transaction), tid_of(tid));
               });
    module.def("can_retry_help", [](const std::string& message) {
        return cnb_can_retry_help(CNB_E_ABORTED, message.c_str()) != 0;
    });
    module.def("transaction_commit", [](Handle& transaction) {
        check(commit_with(transaction, [&] { return cnb_transaction_commit(transaction); }));
    });
    module.def("transaction_abort", abort_transaction);
    module.def("transaction_abort_async", abort_transaction_async);
    module.def("transaction_end", [](const Handle& transaction) {
        uint32_t outcome = 0, forces = 0;
        const char* reason = nullptr;
        check(cnb_transaction_get_end(transaction, &outcome, &reason, &forces));
        return py::make_tuple(outcome, reason, forces);
    });
}

}  // namespace cinnabar::python
