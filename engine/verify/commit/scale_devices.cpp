#include "verify/commit/scale_devices.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::cluster {

TimedCores::TimedCores(World& world, uint32_t cores) : world_(world) {
    for (uint32_t core = 0; core < cores; ++core) free_from_.push(world.now());
}

void TimedCores::run(double us, Task then) {
    const Time done = later(std::max(free_from_.top(), world_.now()), us);
    free_from_.pop();
    free_from_.push(done);
    world_.at(done, std::move(then));
}

void TimedLog::force(Lsn lsn) {
    if (lsn.value <= std::max(requested_, durable_)) return;
    requested_ = lsn.value;
    ++requests_;
    Task join = [this, lsn] {
        due_ = std::max(due_, lsn.value);
        if (!is_syncing_ && due_ > durable_) sync();
    };
    if (options_.force_cpu_us == 0) return join();
    cores_.run(options_.force_cpu_us, std::move(join));
}

void TimedLog::when_durable(Lsn lsn, Task then) {
    if (lsn.value <= durable_)
        world_.at(world_.now(), std::move(then));
    else
        waiting_.emplace(lsn.value, std::move(then));
}

void TimedLog::sync() {
    is_syncing_ = true;
    ++syncs_;
    const double device_us = std::max(options_.force_us - options_.force_cpu_us, 0.0);
    world_.at(later(world_.now(), device_us), [this, covered = appended_] { end_sync(covered); });
}

void TimedLog::end_sync(uint64_t covered) {
    is_syncing_ = false;
    durable_ = covered;
    while (!waiting_.empty() && waiting_.begin()->first <= durable_)
        world_.at(world_.now(), std::move(waiting_.extract(waiting_.begin()).mapped()));
    if (due_ > durable_) sync();
}

TimedRegister::TimedRegister(World& world, const ScaleOptions& options, TimedCores* shared_cores,
                             Answer answer)
    : world_(world),
      options_(options),
      shared_cores_(shared_cores),
      answer_(std::move(answer)),
      applier_(world, 1) {}

void TimedRegister::send(const NodeLife& from, commit::Message message) {
    Client& client = clients_[from.node];
    if (std::holds_alternative<commit::Decide>(message))
        client.is_due = true;
    else if (!std::exchange(client.has_timer, true))
        world_.after(std::chrono::seconds(1), [this, from, &client] {
            client.has_timer = false;
            client.is_due = !client.queued.empty();
            request_if_due(from);
        });
    client.queued.push_back(std::move(message));
    request_if_due(from);
}

void TimedRegister::request_if_due(const NodeLife& from) {
    Client& client = clients_[from.node];
    if (client.is_in_flight || !client.is_due) return;
    client.is_in_flight = true;
    client.is_due = false;
    const double fixed_us = std::max(options_.cas_us - options_.operation_us, 0.0);
    const double applying_us = static_cast<double>(client.queued.size()) * options_.operation_us;
    Task done = [this, from, operations = std::exchange(client.queued, {})] {
        complete(from, operations);
    };
    if (shared_cores_ != nullptr)
        return shared_cores_->run(fixed_us + applying_us, std::move(done));
    applier_.run(applying_us, [this, fixed_us, done = std::move(done)]() mutable {
        world_.at(later(world_.now(), fixed_us), std::move(done));
    });
}

void TimedRegister::complete(const NodeLife& from, const Messages& operations) {
    for (const commit::Message& operation : operations)
        if (const auto answer = register_.receive(from, operation)) answer_(from.node, *answer);
    clients_[from.node].is_in_flight = false;
    request_if_due(from);
}

}  // namespace cinnabar::cluster
