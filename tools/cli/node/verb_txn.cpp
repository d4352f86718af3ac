// cinnabar txn: the transactions of a node that runs, or of the pool of one that does not.
#include <memory>
#include <thread>

#include "ipc/etcd/registration.hpp"
#include "ipc/grpc/operator.hpp"
#include "ipc/session/address.hpp"
#include "ipc/session/direct_orders.hpp"
#include "node/opening.hpp"
#include "node_verbs.hpp"
#include "option_checks.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool_options.hpp"
#include "txn_text.hpp"

namespace cinnabar::tool {

namespace {

using Verb = ipc::Order::Verb;

// Whom an order goes to.
struct Target {
    std::vector<std::string> addresses;
    PoolOptions pool;
    Certificates certificates;
    std::string expected;
    bool plain_text = false;
    bool restored = false;
    uint32_t timeout_s = 10;

    Result<Json> ask(const ipc::Order& order) const {
        if (addresses.size() + !pool.path.empty() != 1)
            return fail(Errc::invalid_argument,
                        "specify either --node ADDRESS for a running node, or --pool FILE for a "
                        "stopped one");
        Json out = document();
        const auto answer = addresses.empty() ? ask_pool(order, out) : ask_node(order);
        if (!answer) return fail(answer.error());
        out.update(Json::parse(*answer));
        return out;
    }

    Result<std::string> ask_node(const ipc::Order& order) const {
        const auto& [authority, certificate, key] = certificates;
        if (!authority.empty() + !certificate.empty() + !key.empty() != (plain_text ? 0 : 3))
            return fail(
                Errc::invalid_argument,
                "specify either --plain-text, or all of --authority, --certificate and --key");
        if (!expected.empty() &&
            (plain_text || !(expected.starts_with("node") || expected.starts_with("client"))))
            return fail(Errc::invalid_argument,
                        "--expect needs certificates, and a name such as node/9 or client/NAME");
        RpcOptions options{.plain_text = plain_text};
        if (!plain_text) options.certificates = certificates;
        const auto trust = ipc::Trust::make(options);
        if (!trust) return fail(trust.error());
        const std::string& address = addresses.front();
        if (auto right = trust->check_address(address); !right) return fail(right.error());
        const auto send = ipc::is_direct(address) ? ipc::send_direct_order : ipc::send_grpc_order;
        const std::chrono::seconds time(timeout_s);
        // Without certificates, the node must learn the user from a Unix socket of the direct link.
        if (plain_text && !ipc::without_ucx(address).starts_with(ipc::kUnixScheme)) {
            const auto socket = send(address, "", *trust, {Verb::open_socket}, time);
            if (socket) return ipc::send_to_order_socket(address, *socket, *trust, order, time);
            // A node of release 0.6.0 or earlier has no such socket.
            if (socket.error().code != Errc::unsupported_version) return fail(socket.error());
        }
        return send(address, expected.empty() ? "node" : expected, *trust, order, time);
    }

    // The state of a running node is in its memory, so its pool is refused even for a query.
    Result<Log> open_stopped(bool read_only) const {
        const auto until =
            std::chrono::steady_clock::now() + std::chrono::milliseconds(pool.lock_timeout_ms);
        for (;; std::this_thread::sleep_for(std::chrono::milliseconds(10))) {
            auto log = pool.open(read_only);
            if (!log || !log->report().has_writer) return log;
            if (std::chrono::steady_clock::now() >= until)
                return fail(with_lock_timeout(cinnabar::pool::locked_error(pool.path)));
        }
    }

    // To decide, the node lives a short life without services: they find the outcome in the log.
    Result<std::string> ask_pool(const ipc::Order& order, Json& out) const {
        auto log = open_stopped(order.only_looks());
        if (!log && log.error().code == Errc::locked)
            log.error().message += "; use --node to query a running node";
        if (!log) return fail(log.error());
        const auto id = node::node_of(*log);
        if (!id)
            return fail(Errc::not_found,
                        "no node has ever opened '" + pool.path + "': it holds no transactions");
        out = document(*log);
        say_if_emulated(*log);
        auto manager = order.only_looks()
                           ? node::open_manager_read_only(std::move(*log), *id)
                           : node::open_manager(std::move(*log),
                                                {.id = *id, .restored = restored, .on_alarm = say});
        if (!manager) return fail(manager.error());
        const auto registration = ipc::read_registration((*manager)->node_log());
        if (registration && registration->register_id != 0 && !pool.json)
            say("this node decides in etcd, so its pool may lack commits: an outcome that is "
                "unknown here may be a commit");
        return ipc::obey(*node::Manager::face(std::move(*manager)), order);
    }
};

// Each verb gives its document, and has printed it for people unless JSON was asked for.
struct Txn {
    Target target;
    std::string tid, reason, service, drained;
    Verb decision = Verb::abort;
    bool in_doubt = false, orphans = false, heuristic = false;

    template <class Print>
    Result<Json> shown(Result<Json> answer, const Print& print) const {
        if (answer && !target.pool.json) print(*answer);
        return answer;
    }
    Result<Json> done(Result<Json> answer, const std::string& what) const {
        return shown(std::move(answer), [&](const Json& out) {
            say("node " + out.at("node").get<std::string>() + " " + what);
        });
    }

    Result<Json> list() {
        auto answer = target.ask({Verb::list});
        if (answer && (in_doubt || orphans || heuristic))
            std::erase_if(
                answer->at("transactions").get_ref<Json::array_t&>(), [&](const Json& one) {
                    return !(in_doubt && one.at("state") == "in_doubt") &&
                           !(orphans && one.at("orphan")) &&
                           !(heuristic &&
                             (one.at("state") == "heuristic" || one.at("state") == "mismatch"));
                });
        return shown(answer, [](const Json& out) { print_list(out.at("transactions")); });
    }
    Result<Json> breadcrumbs() {
        return shown(target.ask({Verb::list}),
                     [](const Json& out) { print_breadcrumbs(out.at("transactions")); });
    }
    Result<Json> counters() {
        return shown(target.ask({Verb::counters}),
                     [](const Json& out) { print_counters(out.at("counters")); });
    }
    Result<Json> show() {
        return shown(target.ask({Verb::show, tid}),
                     [](const Json& out) { print_tree(out.at("transaction"), out.at("node")); });
    }
    Result<Json> explain() {
        auto answer = target.ask({Verb::show, tid});
        if (!answer) return answer;
        const std::string text =
            explanation_of(answer->at("transaction"), target.pool.path.empty());
        (*answer)["explanation"] = text;
        return shown(answer, [&](const Json&) { put_line(text); });
    }
    Result<Json> outcome() {
        return shown(target.ask({Verb::outcome, tid}), [](const Json& out) {
            put_line(out.at("outcome").get<std::string>());
            if (out.contains("why"))
                say("node " + out.at("node").get<std::string>() + ": " +
                    out.at("why").get<std::string>() +
                    ". For an in-doubt node this means aborted only if this node is the "
                    "coordinator, it does not use etcd, neither node's pool was restored from a "
                    "backup, "
                    "and no operator has made it forget that node or transaction");
            if (out.at("heuristic"))
                say("this is an operator's heuristic decision, not the coordinator's");
        });
    }
    Result<Json> resolve() {
        return done(target.ask({decision, tid, reason}),
                    std::string(decision == Verb::commit ? "has committed " : "has aborted ") +
                        tid + "; if it was in doubt, other in-doubt nodes need the same decision");
    }

    // --node names whom to ask by an address, and whom to forget by a number.
    Result<Json> forget() {
        std::vector<ipc::Order> orders;
        std::erase_if(target.addresses, [&](const std::string& word) {
            if (parse_node(word)) orders.push_back({Verb::write_off, word});
            return parse_node(word).has_value();
        });
        if (!tid.empty() && !service.empty())
            return fail(Errc::invalid_argument,
                        "no transaction waits for a removed service; without a TID, --service "
                        "permanently drops all of its records");
        if (!tid.empty()) orders.push_back({Verb::forget, tid});
        if (!service.empty()) orders.push_back({Verb::remove_service, service});
        if (orders.size() != 1)
            return fail(Errc::invalid_argument,
                        "specify one thing to forget: TID, --node NUMBER or --service NAME");
        return done(target.ask(orders.front()), "has forgotten " + orders.front().subject);
    }

    Result<Json> drain() {
        if (!drained.empty()) target.addresses.push_back(drained);
        if (!target.pool.path.empty())
            return fail(Errc::invalid_argument,
                        "only a running node can be drained: specify its address");
        const auto until =
            std::chrono::steady_clock::now() + std::chrono::seconds(target.timeout_s);
        for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
            auto answer = target.ask({Verb::drain});
            if (answer || answer.error().code != Errc::timed_out ||
                std::chrono::steady_clock::now() >= until)
                return done(answer, "is drained and accepts no new transactions until it restarts");
        }
    }

    ExitCode run(Result<Json> (Txn::*verb)()) {
        Result<Json> answer;
        try {
            answer = (this->*verb)();
        } catch (const Json::exception& error) {
            answer = fail(
                Errc::unsupported_version,
                std::string("the node's reply is from an incompatible version: ") + error.what());
        }
        if (!answer) return end_with(answer.error(), target.pool.json);
        if (target.pool.json) put_json(*answer);
        return end_with(ExitCode::ok, target.pool.json);
    }
};

void add_target(CLI::App& app, Target& target) {
    app.add_option("--node", target.addresses, "Address of a running node")
        ->type_name("ADDRESS")
        ->allow_extra_args(false);
    app.add_flag("--plain-text", target.plain_text,
                 "Connect without TLS, to a node on this machine, as its user or root");
    app.add_option("--authority", target.certificates.authority,
                   "CA certificate that signs all nodes (PEM)")
        ->type_name("FILE");
    app.add_option("--certificate", target.certificates.certificate,
                   "Operator certificate with the URI cinnabar://operator (PEM)")
        ->type_name("FILE");
    app.add_option("--key", target.certificates.key,
                   "Private key of the operator certificate (PEM)")
        ->type_name("FILE");
    app.add_option(
           "--expect", target.expected,
           "Identity that the node's certificate must have: node/9, client/NAME [any node whose "
           "certificate names the host]")
        ->type_name("NAME");
    app.add_option("--timeout", target.timeout_s, "How long to wait for the node [10]")
        ->check(number_between(1, 86'400))
        ->type_name("SECONDS");
    app.add_option("--pool", target.pool.path, "Pool file of a stopped node, instead of --node")
        ->type_name("FILE");
    add_lock_timeout_option(app, target.pool.lock_timeout_ms);
    add_json_option(app, target.pool.json);
}

constexpr const char* kListFooter =
    "States:\n"
    "  active      Not prepared yet; this node can still abort it.\n"
    "  committing  Commit was requested; votes or the outcome are pending.\n"
    "  prepared    This node has voted to commit, and expects the outcome.\n"
    "  in_doubt    This node has voted to commit, and the coordinator is unreachable or overdue.\n"
    "  heuristic   An operator resolved it; the coordinator has not confirmed the outcome.\n"
    "  mismatch    An operator resolved it, and the coordinator decided the opposite.\n"
    "  ended       Participants are being notified, or acknowledgements are pending.\n"
    "  standing    Holds a client's resources until the client disconnects.\n"
    "\n"
    "'orphan' after a state means that the transaction is undecided and has lost a caller.\n"
    "An age of 'before restart' means that the transaction began before the node last started.\n"
    "'cinnabar txn explain TID' says what is safe to do about a transaction.\n";

}  // namespace

void add_txn(CLI::App& program, Chosen& chosen) {
    static const std::map<std::string, Verb> kDecisions = {{"commit", Verb::commit},
                                                           {"abort", Verb::abort}};
    auto* group =
        program.add_subcommand("txn", "Inspect a node's transactions and resolve those in doubt");
    group->require_subcommand(1);
    auto txn = std::make_shared<Txn>();
    const auto add = [&](const char* name, Result<Json> (Txn::*verb)(), const char* help) {
        CLI::App* app = group->add_subcommand(name, help);
        add_target(*app, txn->target);
        run_when_chosen(*app, chosen, [txn, verb] { return txn->run(verb); });
        return app;
    };
    auto* list = add("list", &Txn::list, "List the transactions in progress");
    list->footer(kListFooter);
    list->add_flag("--in-doubt", txn->in_doubt,
                   "Only those that are prepared, and whose coordinator is unreachable or overdue");
    list->add_flag("--orphans", txn->orphans,
                   "Only those that are undecided and have lost a caller");
    list->add_flag("--heuristic", txn->heuristic,
                   "Only those resolved by an operator: not yet confirmed, or mismatched");
    auto* show = add("show", &Txn::show,
                     "Show a transaction's call tree, votes and age, and what it waits for");
    auto* explain =
        add("explain", &Txn::explain, "Explain a transaction's state and what is safe to do");
    auto* outcome =
        add("outcome", &Txn::outcome, "Show whether a transaction committed or aborted");
    auto* resolve = add("resolve", &Txn::resolve,
                        "Commit or abort an in-doubt transaction at this node (a heuristic "
                        "decision), or abort one that has not voted");
    auto* forget = add("forget", &Txn::forget,
                       "Stop waiting for a reply that will never come: for one TID, or from a dead "
                       "node (--node NUMBER). Also clears a repaired mismatch");
    for (auto* app : {show, explain, outcome, resolve, forget})
        app->add_option("tid", txn->tid, "Transaction id, for example 3.1.7")
            ->required(app != forget)
            ->type_name("TID");
    for (auto* app : {resolve, forget})
        app->add_flag("--restored", txn->target.restored,
                      "The pool was restored from a backup and has not been opened since");
    resolve->add_option("decision", txn->decision, "The outcome to apply")
        ->required()
        ->transform(one_of(kDecisions))
        ->type_name("commit|abort");
    resolve->add_option("--reason", txn->reason, "Reason for the decision; it is stored in the log")
        ->required()
        ->check(not_empty())
        ->type_name("TEXT");
    forget->add_option("--service", txn->service, "Drop all records of a removed service")
        ->type_name("NAME");
    add("drain", &Txn::drain, "Reject new transactions and wait for those in progress to end")
        ->add_option("address", txn->drained, "Same as --node")
        ->type_name("ADDRESS");
    add("breadcrumbs", &Txn::breadcrumbs,
        "List the resources held for transactions (breadcrumbs), with client and age");
    add("counters", &Txn::counters, "Show the node's counters");
}

}  // namespace cinnabar::tool
