// What the tests of the node share: a pool, two services that keep accounts, and what was an alarm.
#pragma once

#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "accounts.hpp"
#include "log/fixture.hpp"

namespace cinnabar::node_test {

using log_test::code_of;
using log_test::contains;
using log_test::copy_of;
using log_test::flip_byte;
using log_test::kBoth;
using log_test::must;
using log_test::offset_in_file;
using std::chrono::milliseconds;

// Does it come true, by what other threads or processes do?
template <class Condition>
bool soon(const Condition& is_so) {
    const auto until = std::chrono::steady_clock::now() + std::chrono::seconds(15);
    while (!is_so()) {
        if (std::chrono::steady_clock::now() > until) return false;
        std::this_thread::sleep_for(milliseconds(1));
    }
    return true;
}

inline uint64_t number_from(const char* variable, uint64_t otherwise) {
    const char* given = std::getenv(variable);
    return given == nullptr ? otherwise : std::stoull(given);
}

class NodeTest : public log_test::LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create(64 << 10);
    }

    NodeOptions node_options(std::vector<Service*> services) {
        return {.id = {1},
                .log = options(),
                .services = std::move(services),
                .on_alarm = [this](const std::string& what) {
                    std::lock_guard lock(mutex_);
                    alarms_ += what + "\n";
                }};
    }
    std::unique_ptr<Node> open_node(std::vector<Service*> services,
                                    const std::filesystem::path& path) {
        return must(Node::open(path, node_options(std::move(services))));
    }
    std::filesystem::path make_pool(int number, uint64_t bytes = 32 << 20) {
        const auto path = folder_ / ("node" + std::to_string(number));
        must(Log::create(path, {.pool_bytes = bytes, .segment_bytes = 256 << 10}));
        return path;
    }
    std::unique_ptr<Node> open_node() { return open_node({&left_, &right_}, path_); }

    Accounts left_{"left"}, right_{"right"};
    std::mutex mutex_;
    std::string alarms_;
};

}  // namespace cinnabar::node_test
