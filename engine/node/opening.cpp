// Opening a node: who it is, and which services are in it.
#include <sys/random.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <utility>

#include "base/check.hpp"
#include "node/manager.hpp"
#include "node/threads.hpp"

namespace cinnabar::node {

namespace {

// The manager's row in the pool's table of services: "node 1".
constexpr std::string_view kSelf = "node ";
bool is_self(const ServiceInfo& service) {
    return service.stream == kStream && service.name.starts_with(kSelf);
}
// Services without records have no row; their numbers are above those of all rows.
constexpr uint16_t kFirstWithoutRow = 1000;

// Where there are no other nodes: a pool may hold transactions that wait for some.
class Nowhere final : public Transport {
    void send(NodeId, const commit::Message&, uint64_t) override {}
    void reply(const commit::CallTag&, const commit::ReplyTag&) override {}
};
Nowhere nowhere;

// Nobody remembers which there were: 79 random bits meet none of them.
NodeLife draw_life() {
    uint64_t node = 0;
    uint32_t incarnation = 0;
    CNB_CHECK(::getrandom(&node, sizeof node, 0) == sizeof node);
    CNB_CHECK(::getrandom(&incarnation, sizeof incarnation, 0) == sizeof incarnation);
    return {{NodeId::kWithoutLog | (node & (NodeId::kWithoutLog - 1))}, incarnation};
}

// A number for each life that may have been begun since a copy was made: no node starts more than
// once a second for long.
uint32_t seconds_since_1970() {
    const auto now = std::chrono::system_clock::now().time_since_epoch();
    return static_cast<uint32_t>(std::chrono::duration_cast<std::chrono::seconds>(now).count());
}

}  // namespace

Manager::Manager(const NodeOptions& options, const Surroundings& surroundings)
    : options_(options),
      decision_register_(surroundings.decision_register),
      on_handed_over_(surroundings.on_handed_over),
      last_life_(surroundings.last_life),
      can_coordinate_(surroundings.can_coordinate),
      threads_(surroundings.executor == nullptr ? std::make_unique<Threads>() : nullptr),
      executor_(threads_ ? *threads_ : *surroundings.executor),
      transport_(surroundings.transport == nullptr ? nowhere : *surroundings.transport) {}

std::unique_ptr<Node> Manager::face(std::unique_ptr<Manager> manager) {
    return std::unique_ptr<Node>(new Node(std::move(manager)));
}

Result<std::unique_ptr<Manager>> Manager::open(const std::filesystem::path& path,
                                               const NodeOptions& options,
                                               const Surroundings& surroundings) {
    std::unique_ptr<Manager> manager(new Manager(options, surroundings));
    OpenOptions with = options.log;
    with.on_low_space = [at = manager.get()](const LowSpace& low) { at->tell_low_space(low); };
    auto log = Log::open(path, with);
    if (!log) return fail(std::move(log.error()));
    if (auto done = manager->start(std::move(*log)); !done) return fail(std::move(done.error()));
    return manager;
}

Result<std::unique_ptr<Manager>> Manager::open(Log log, const NodeOptions& options,
                                               const Surroundings& surroundings) {
    std::unique_ptr<Manager> manager(new Manager(options, surroundings));
    if (auto done = manager->start(std::move(log)); !done) return fail(std::move(done.error()));
    return manager;
}

Result<std::unique_ptr<Manager>> Manager::open_without_log(const NodeOptions& options,
                                                           const Surroundings& surroundings) {
    return open_without_log(draw_life(), options, surroundings);
}

Result<std::unique_ptr<Manager>> Manager::open_without_log(const NodeLife& life,
                                                           const NodeOptions& options,
                                                           const Surroundings& surroundings) {
    std::unique_ptr<Manager> manager(new Manager(options, surroundings));
    manager->live_as(life);
    if (auto done = manager->take_in_services(); !done) return fail(std::move(done.error()));
    manager->gate_->open(*manager);
    return manager;
}

Result<std::unique_ptr<Manager>> Manager::open_to_look(Log log, NodeId id) {
    std::unique_ptr<Manager> manager(new Manager({.id = id}, {}));
    // What is not found would be taken for aborted.
    if (!log.report().damage.empty())
        return fail(Errc::corrupt,
                    "the pool is damaged, and outcomes may have stood there: check and salvage it");
    auto stream = log.stream(kStream);
    if (!stream) return fail(std::move(stream.error()));
    for (const ServiceInfo& service : log.services())
        if (is_self(service)) manager->self_ = service.service;
    manager->log_.emplace(std::move(log));
    manager->stream_.emplace(std::move(*stream));
    manager->live_as({id, 0});
    if (auto done = manager->look_back(); !done) return fail(std::move(done.error()));
    return manager;
}

Result<void> Manager::start(Log log) {
    if (options_.id.value == 0 || !options_.id.has_log())
        return fail(Errc::invalid_argument, "a node with a log has a number from 1 to 2^47 - 1");
    log_.emplace(std::move(log));
    if (auto done = find_self(); !done) return done;
    if (auto done = take_in_services(); !done) return done;
    if (auto done = recover(); !done) return done;
    gate_->open(*this);
    return {};
}

void Manager::live_as(const NodeLife& life, uint32_t restored) {
    life_ = life;
    machine_.emplace(commit::Options{.self = life,
                                     .can_coordinate = can_coordinate(),
                                     .decision_register = decision_register_,
                                     .restored = restored});
}

// The pool knows whose it is by the name of the manager's row.
Result<void> Manager::find_self() {
    const auto streams = log_->streams();
    const bool is_new = std::ranges::find(streams, kStream, &StreamInfo::name) == streams.end();
    auto stream =
        is_new ? log_->add_stream(kStream, Writers::many, Reserve::yes) : log_->stream(kStream);
    if (!stream) return fail(std::move(stream.error()));
    stream_.emplace(std::move(*stream));
    const std::string name = std::string(kSelf) + text_of(options_.id);
    for (const ServiceInfo& service : log_->services()) {
        if (!is_self(service)) continue;
        if (service.name != name)
            return fail(Errc::invalid_argument, "the pool belongs to " + service.name +
                                                    ", not to " + name + ": open it with that id");
        self_ = service.service;
    }
    if (self_.value == 0) {
        const auto added = log_->add_service(kStream, name);
        if (!added) return fail(added.error());
        self_ = *added;
    }
    released_ = info_of(self_).low_water;
    if (options_.restored)
        if (auto done = skip_lives(); !done) return done;
    const auto incarnation = log_->new_life(self_);
    if (!incarnation) return fail(incarnation.error());
    live_as({options_.id, *incarnation}, info_of(self_).restored);
    return {};
}

// Those that were begun since the copy was made that the pool was restored from.
Result<void> Manager::skip_lives() {
    constexpr int kTries = 5;  // a second apart: it may have been opened just now
    for (int tries = 1;; ++tries) {
        const uint32_t last = last_life_.value_or(seconds_since_1970());
        auto done = log_->skip_lives(self_, last);
        if (done || done.error().code != Errc::invalid_argument) return done;
        if (last_life_ || tries == kTries)
            return fail(Errc::invalid_argument,
                        "the clock is behind the last life of node " + text_of(options_.id) +
                            ": it stands at " + std::to_string(last) +
                            " seconds since 1970; set it right, and open again");
        std::this_thread::sleep_for(std::chrono::seconds(1));
    }
}

Result<void> Manager::take_in_services() {
    for (Service* service : options_.services) {
        if (service == nullptr)
            return fail(Errc::invalid_argument, "one of the services is a null pointer");
        if (auto done = take_in(*service); !done) return done;
    }
    for (Service& service : trail_.keepers())
        if (auto done = take_in(service); !done) return done;
    return {};
}

// Gives the service its number: that of its row if it keeps records.
Result<void> Manager::take_in(Service& service) {
    if (service.manager_ != nullptr || service.id_.value != 0)
        return fail(Errc::invalid_argument, "service '" + service.name_ +
                                                "' was in a node before: make it anew, so that it "
                                                "recovers to what the log says");
    if (service.keeps_ == Keeps::records && service.role_ != ServiceClass::two_phase)
        return fail(Errc::invalid_argument, "service '" + service.name_ +
                                                "' keeps records and is not asked for a vote: "
                                                "its class must be two_phase");
    for (const Service* other : services_)
        if (other != nullptr && other->name_ == service.name_)
            return fail(Errc::invalid_argument, "two services are named '" + service.name_ + "'");
    if (service.name_.starts_with(kSelf))
        return fail(Errc::invalid_argument,
                    "no service is named '" + service.name_ + "': such names are those of nodes");
    if (service.keeps_ == Keeps::records) {
        if (!log_)
            return fail(Errc::invalid_argument, "service '" + service.name_ +
                                                    "' keeps records, and the node has no log: "
                                                    "open it on a pool");
        for (const ServiceInfo& known : log_->services())
            if (known.stream == kStream && known.name == service.name_) service.id_ = known.service;
        if (service.id_.value == 0) {
            const auto added = log_->add_service(kStream, service.name_, HoldFrom::durable);
            if (!added) return fail(added.error());
            service.id_ = *added;
        }
    } else {
        service.id_.value =
            static_cast<uint16_t>(std::max<size_t>(services_.size(), kFirstWithoutRow));
    }
    if (services_.size() <= service.id_.value) services_.resize(service.id_.value + size_t{1});
    services_[service.id_.value] = &service;
    service.manager_ = this;
    return {};
}

std::optional<NodeId> node_of(const Log& log) {
    for (const ServiceInfo& service : log.services())
        if (is_self(service)) return parse_node(service.name.substr(kSelf.size()));
    return {};
}

ServiceInfo Manager::info_of(ServiceId service) const {
    for (ServiceInfo& known : log_->services())
        if (known.service == service) return std::move(known);
    return {};
}

}  // namespace cinnabar::node

namespace cinnabar {

bool is_of_node(const Log& log, std::string_view stream) {
    return stream == node::kStream && std::ranges::any_of(log.services(), node::is_self);
}

}  // namespace cinnabar
