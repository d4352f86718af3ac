#include "waits.hpp"

#include <optional>
#include <system_error>

#include "arguments.hpp"
#include "os/thread.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kWait{.name = "wait", .ends_last = true};

// A place among the pending waits of the process.
class Pending {
  public:
    Pending() {
        constexpr uint32_t kWaitsMax = 1024;
        if (++count() <= kWaitsMax) return;
        --count();
        refuse(CNB_E_OVER_LIMIT,
               std::to_string(kWaitsMax) + " waits are pending: let one of them complete first");
    }
    Pending(const Pending&) = delete;
    Pending& operator=(const Pending&) = delete;
    ~Pending() { --count(); }

  private:
    static std::atomic<uint32_t>& count() {
        static std::atomic<uint32_t> waits{0};
        return waits;
    }
};

// A pinned child of a log, which makes its close wait.
class Wait {
  public:
    explicit Wait(const void* owner) {
        make_handle<Held<bool, kWait>>(child_.handle, owner, true);
        pin_.emplace(child_.handle);
    }

    void complete(int32_t result, cnb_completion done, void* context) {
        pending_.reset();  // The completion may begin the next wait.
        const InCallback inside(InCallback::a_node);
        done(context, result);
    }

  private:
    struct Child {
        void operator=(const Child&) = delete;
        ~Child() { retire(handle); }
        void* handle = nullptr;
    };

    std::optional<Pending> pending_{std::in_place};
    Child child_;
    std::optional<Pin<Held<bool, kWait>>> pin_;
};

}  // namespace

void wait_in_thread(const void* owner, std::function<int32_t()> wait, cnb_completion done,
                    void* context) {
    given(done, "done");
    const os::NoSignals inherited;
    try {
        std::thread([=, state = std::make_unique<Wait>(owner), wait = std::move(wait)] {
            state->complete(wait(), done, context);
        }).detach();
    } catch (const std::system_error& error) {
        refuse(CNB_E_NO_RESOURCE, std::string("cannot start a thread to wait: ") + error.what());
    }
}

}  // namespace cinnabar::c
