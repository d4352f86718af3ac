// Moves ten tons from one store to another: both change, or none does, whatever crashes.
#include <cinnabar/node.hpp>
#include <cstdio>
#include <cstring>
#include <map>
#include <mutex>
#include <vector>

using namespace cinnabar;

class Store : public Service {
  public:
    explicit Store(const char* name) : Service(name, ServiceClass::two_phase, Keeps::records) {}

    Result<void> add(const Tid& tid, int more) {
        auto work = enter(tid);  // the store takes part in the transaction from here on
        if (!work) return fail(work.error());
        auto written = work->append(std::as_bytes(std::span(&more, 1)));
        if (!written) return fail(written.error());
        std::lock_guard lock(mutex_);
        open_[tid] += more;
        return {};
    }
    // Writes down what there is, so that the log before it can go: else that is full one day. No
    // transaction may end meanwhile, and of those that are open nothing is in it.
    Result<void> save() {
        std::lock_guard lock(mutex_);
        std::vector<Tid> open;
        for (const auto& [tid, more] : open_) open.push_back(tid);
        return checkpoint(std::as_bytes(std::span(&tons, 1)), open);
    }
    int tons = 0;

  protected:
    void end(const Tid& tid, Ending how) override {
        std::lock_guard lock(mutex_);
        if (how == Ending::committed) tons += open_[tid];
        open_.erase(tid);
    }
    Result<void> recover(Replay& replay) override {  // what earlier runs have left
        if (replay.checkpoint()) std::memcpy(&tons, replay.checkpoint()->data(), sizeof tons);
        for (;;) {
            auto written = replay.next();
            if (!written) return fail(written.error());
            if (!*written) return {};
            int added = 0;
            std::memcpy(&added, (*written)->payload.data(), sizeof added);
            if ((*written)->outcome == Outcome::committed) tons += added;
        }
    }

  private:
    std::mutex mutex_;
    std::map<Tid, int> open_;
};

int main(int argc, char** argv) {
    const char* path = argc > 1 ? argv[1] : "stores.pool";
    auto created = Log::create(path);
    if (!created && created.error().code != Errc::already_exists) exit_with(created.error());
    Store mine("mine"), smelter("smelter");
    auto node = value_or_exit(Node::open(path, {.services = {&mine, &smelter}}));
    value_or_exit(mine.save());
    value_or_exit(smelter.save());
    for (const bool complete : {true, false}) {
        Transaction transport = node->begin();
        value_or_exit(mine.add(transport.tid(), -10));
        if (!complete) continue;  // it leaves the scope unfinished, and so it aborts
        value_or_exit(smelter.add(transport.tid(), 10));
        value_or_exit(transport.commit());
    }
    std::printf("mine %d, smelter %d\n", mine.tons, smelter.tons);
}
