#include "nodes/actor.hpp"

#include "harness/child.hpp"
#include "nodes/nodes_bench.hpp"

namespace cinnabar::bench {

void value_of(const grpc::Status& status) {
    if (!status.ok()) throw_error(Errc::failed, "a call has failed: " + status.error_message());
}

namespace {

// These are the handlers that stand for the methods on a direct link.
const char* handler_of(Method method) {
    return method == &Stub::Empty          ? "empty"
           : method == &Stub::Write        ? "write"
           : method == &Stub::WriteAndVote ? "write_and_vote"
           : method == &Stub::Read         ? "read"
           : method == &Stub::ReadAndVote  ? "read_and_vote"
                                           : "hold";
}

}  // namespace

// Writes 64 bytes for a transaction, and has no state.
class Actor::Records final : public cinnabar::Service {
  public:
    Records() : Service("records", ServiceClass::two_phase, Keeps::records) {}
    Result<Lsn> write(const Tid& tid) {
        static constexpr std::byte kRecord[64] = {};
        return enter(tid).and_then([](cinnabar::Work work) { return work.append(kRecord); });
    }
    Result<void> release() { return checkpoint({}, {}); }

  private:
    Result<void> recover(Replay&) override { return {}; }
    void end(const Tid&, Ending) override {}
};

class Actor::Reads final : public cinnabar::Service {
  public:
    Reads() : Service("reads", ServiceClass::two_phase) {}
    Result<void> read(const Tid& tid) {
        return enter(tid).map([](const cinnabar::Work&) {});
    }

  private:
    std::optional<Vote> vote(const Question&) override { return Vote::read_only; }
    void end(const Tid&, Ending) override {}
};

Actor::Actor(Member member)
    : member_(std::move(member)),
      records_(std::make_unique<Records>()),
      reads_(std::make_unique<Reads>()) {
    GrpcOptions calls = member_.rpc_options();
    calls.early_vote = EarlyVote::off;
    calls.early_votes = {{"/cinnabar.stage.Stage/WriteAndVote", EarlyVote::always},
                         {"/cinnabar.stage.Stage/ReadAndVote", EarlyVote::always},
                         {handler_of(&Stub::WriteAndVote), EarlyVote::always},
                         {handler_of(&Stub::ReadAndVote), EarlyVote::always}};
    calls.peers_only = true;
    if (member_.id.value == 0) {
        node_ = value_of(GrpcNode::open_without_log({}, calls));
    } else {
        NodeOptions options{.id = member_.id, .services = {records_.get(), reads_.get()}};
        if (is_memory(file_system_of(member_.folder))) options.log.emulate = Emulate::cache_line;
        node_ =
            value_of(GrpcNode::open(member_.pool({kSmallPoolBytes, 256 << 10}), options, calls));
    }
    for (const std::string& peer : member_.peers)
        if (!member_.link.is_direct())
            stubs_.push_back(stage::Stage::NewStub(node_->channel(peer)));
}
Actor::~Actor() = default;

// A payload has one byte for each server below.
void Actor::add_handlers() {
    RpcNode& rpc = node_->rpc();
    const auto add = [&](Method method, auto body) {
        value_of(rpc.handle(handler_of(method), [body](const RpcRequest& request) {
            return body(request).map([](const auto&...) { return std::string(); });
        }));
    };
    add(&Stub::Empty, [](const RpcRequest&) { return Result<void>(); });
    for (const Method method : {&Stub::Write, &Stub::WriteAndVote})
        add(method, [this, method, &rpc](const RpcRequest& request) {
            return records_->write(request.tid).and_then([&](Lsn) -> Result<std::string> {
                if (request.payload.empty()) return {};
                return rpc.call(member_.peers.at(0), handler_of(method), request.payload.substr(1));
            });
        });
    for (const Method method : {&Stub::Read, &Stub::ReadAndVote})
        add(method, [this](const RpcRequest& request) { return reads_->read(request.tid); });
    add(&Stub::Hold, [this](const RpcRequest& request) { return hold(request.tid); });
    value_of(
        rpc.handle("count", [this](const RpcRequest&) { return count().SerializeAsString(); }));
}

std::string Actor::serve() {
    const Link& link = member_.link;
    if (link.is_direct()) {
        add_handlers();
        return link.address(value_of(node_->rpc().serve(link.address())));
    }
    grpc::ServerBuilder builder;
    builder.RegisterService(this);
    return link.address(value_of(node_->serve(builder, link.address())));
}

grpc::Status Actor::call(size_t peer, Method method, uint32_t below) {
    if (member_.link.is_direct()) {
        const auto reply =
            node_->rpc().call(member_.peers.at(peer), handler_of(method), std::string(below, '.'));
        return reply ? grpc::Status::OK : status_of(reply.error());
    }
    grpc::ClientContext context;
    stage::Depth depth, ignored;
    depth.set_below(below);
    return (*stubs_.at(peer).*method)(&context, depth, &ignored);
}

void Actor::call_at_once(uint32_t peers) {
    if (member_.link.is_direct()) {
        std::vector<RpcCall> calls;
        for (const std::string& peer : std::span(member_.peers).first(peers))
            calls.push_back(value_of(node_->rpc().start_call(peer, handler_of(&Stub::Empty), {})));
        for (RpcCall& call : calls) value_of(call.wait());
        return;
    }
    // This thread polls a queue, which is gRPC's fastest way.
    struct Call {
        grpc::ClientContext context;
        stage::Depth reply;
        grpc::Status status;
    };
    std::vector<Call> calls(peers);
    if (!queue_) queue_.emplace();
    for (uint32_t i = 0; i < peers; ++i)
        peer(i)
            .AsyncEmpty(&calls[i].context, {}, &*queue_)
            ->Finish(&calls[i].reply, &calls[i].status, this);
    void* tag = nullptr;
    bool ok = false;
    for (uint32_t i = 0; i < peers; ++i) queue_->Next(&tag, &ok);
    for (const Call& call : calls) value_of(call.status);
}

grpc::Status Actor::write(const Context& context, Method method, uint32_t below) {
    const auto tid = node_->current(context);
    if (!tid) return status_of(tid.error());
    if (const auto lsn = records_->write(*tid); !lsn) return status_of(lsn.error());
    const Attachment attached(*tid);
    return below == 0 ? grpc::Status::OK : call(0, method, below - 1);
}

void Actor::write_here(const Tid& tid) {
    value_of(records_->write(tid));
}

grpc::Status Actor::read(const Context& context) {
    const auto done =
        node_->current(context).and_then([&](const Tid& tid) { return reads_->read(tid); });
    return done ? grpc::Status::OK : status_of(done.error());
}

Result<void> Actor::hold(const Tid& tid) {
    return Breadcrumbs(node(), tid).temporary_file(member_.folder + "/held").map([](const auto&) {
    });
}

grpc::Status Actor::Hold(Context* context, const stage::Depth*, stage::Depth*) {
    const auto held = node_->current(*context).and_then([&](const Tid& tid) { return hold(tid); });
    return held ? grpc::Status::OK : status_of(held.error());
}

stage::Counted Actor::count() {
    const NodeCounters counters = node().counters();
    stage::Counted counted;
    for (const auto& [state, count] : counters.transactions)
        counted.set_open(counted.open() + count);
    for (const auto& [type, count] : counters.messages_sent)
        counted.set_messages(counted.messages() + count);
    counted.set_forces(counters.forces);
    counted.set_cpu_us(now_us(CLOCK_PROCESS_CPUTIME_ID));
    if (counted.open() == 0) value_of(records_->release());
    return counted;
}

stage::Counted Actor::count_at(size_t peer) {
    grpc::ClientContext context;
    stage::Counted counted;
    if (!member_.link.is_direct())
        value_of(stubs_.at(peer)->Count(&context, {}, &counted));
    else if (!counted.ParseFromString(
                 value_of(node_->rpc().call(member_.peers.at(peer), "count", {}))))
        throw_error(Errc::failed, "the reply of a peer is malformed");
    return counted;
}

grpc::Status Actor::Count(Context*, const stage::Depth*, stage::Counted* counted) {
    *counted = count();
    return grpc::Status::OK;
}

std::vector<std::string> words_for_actor(const char* role, const Member& member) {
    std::vector<std::string> words = {std::string(kActorVerb),
                                      member.etcd ? member.etcd->endpoints.front() : "",
                                      member.etcd ? member.etcd->prefix : "",
                                      member.link.name,
                                      member.link.has_tls ? "tls" : "",
                                      role,
                                      member.folder,
                                      std::to_string(member.id.value)};
    words.insert(words.end(), member.peers.begin(), member.peers.end());
    return words;
}

// The actor plays its role, sends a text, and then waits to be killed.
int actor_main(std::vector<std::string> words) {
    return run_as_child([&] {
        if (words.size() < 7)
            throw_error(Errc::invalid_argument, "only a benchmark starts an actor");
        const std::string& role = words[4];
        const std::vector<std::string> peers(words.begin() + 7, words.end());
        std::optional<EtcdOptions> etcd;
        if (!words[0].empty()) etcd = EtcdOptions{.endpoints = {words[0]}, .prefix = words[1]};
        Actor actor({words[5],
                     parse_node(words[6]).value_or(NodeId{}),
                     peers,
                     etcd,
                     {words[2], !words[3].empty()}});
        if (role != "restart") actor.wait_for_peers();
        std::optional<Transaction> transaction;
        if (role == "commit" || role == "hold" || role == "prepare") {
            const Method method = role == "hold"      ? &Stub::Hold
                                  : role == "prepare" ? &Stub::WriteAndVote
                                                      : &Stub::Write;
            const Attachment attached(transaction.emplace(actor.node().begin()).tid());
            for (size_t peer = 0; peer < peers.size(); ++peer) value_of(actor.call(peer, method));
            if (role == "commit") value_of(transaction->commit());
        }
        const Channel benchmark;
        benchmark.send_text(role == "serve" ? actor.serve() : "done");
        if (role == "restart") {
            value_of(actor.node().drain(std::chrono::seconds(20)));
            benchmark.send_text("drained");
        }
        for (;;) ::pause();
    });
}

}  // namespace cinnabar::bench
