// A node with recoverable memory backs itself up, and is restored into another directory.
#include <cinnabar/backup.hpp>
#include <cinnabar/memory.hpp>
#include <cstdio>

using cinnabar::value_or_exit;

int main() {
    value_or_exit(cinnabar::Log::create("counter.pool"));
    cinnabar::RecoverableMemory memory("counter", {.regions = {{"counter.region", 4096}}});
    const auto node = value_or_exit(cinnabar::Node::open("counter.pool", {.services = {&memory}}));
    value_or_exit(memory.commit_alone(*node, [&](cinnabar::MemoryEdit& edit) {
        std::byte& counter = memory.region().front();
        return edit.declare(counter).map([&] { counter = std::byte{42}; });
    }));

    value_or_exit(cinnabar::back_up(*node, "counter.backup"));

    std::filesystem::create_directory("restored");
    value_or_exit(cinnabar::restore_point("counter.backup", "restored/counter.pool"));
    cinnabar::RecoverableMemory again("counter", {.regions = {{"restored/counter.region", 4096}}});
    const auto restored =
        value_or_exit(cinnabar::Node::open("restored/counter.pool", {.services = {&again}}));
    std::printf("the counter is %d\n", static_cast<int>(again.region().front()));
}
