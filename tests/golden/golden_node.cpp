// Writes and recovers the golden pool of a node whose participant has a large checkpoint.
//
//   golden_node make POOL      creates the pool
//   golden_node recover POOL   opens it, and prints the checkpoint's state, a newline, and each
//                              committed record on a line of its own
#include <cstdlib>
#include <iostream>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar::golden {
namespace {

template <class T>
T need(Result<T> result) {
    if (!result) {
        std::cerr << "golden_node: " << result.error().message << '\n';
        std::_Exit(1);
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

void print(Bytes bytes) {
    std::cout << std::string_view(reinterpret_cast<const char*>(bytes.data()), bytes.size());
}

class Store : public Service {
  public:
    Store() : Service("store", ServiceClass::two_phase, Keeps::records) {}

    using Service::begin_checkpoint;

    Transaction write(Node& node, std::string_view record) {
        Transaction transaction = node.begin();
        need(need(enter(transaction.tid())).append(std::as_bytes(std::span(record))));
        return transaction;
    }

  protected:
    void end(const Tid& /*tid*/, Ending /*how*/) override {}

    Result<void> recover(Replay& replay) override {
        if (!replay.checkpoint_bytes()) return {};
        for (Bytes piece = need(replay.next_checkpoint_piece()); !piece.empty();
             piece = need(replay.next_checkpoint_piece()))
            print(piece);
        std::cout << '\n';
        while (const auto written = need(replay.next())) {
            if (written->outcome != Outcome::committed) continue;
            print(written->payload);
            std::cout << '\n';
        }
        return {};
    }
};

// Writes about 30 KB, which is several segments.
void write_state(CheckpointWriter& checkpoint, const std::string& name) {
    for (int key = 0; key < 2000; ++key) {
        const std::string entry = name + " key " + std::to_string(key) + ";";
        need(checkpoint.write(std::as_bytes(std::span(entry))));
    }
}

// The second checkpoint replaces the first. One transaction is open at its point, one commits while
// its state is written, and one commits after it.
void make(const std::string& path) {
    need(Log::create(path, {uint64_t{8} << 20, 8192}));
    Store store;
    const auto node = need(Node::open(path, {.services = {&store}}));
    CheckpointWriter first = need(store.begin_checkpoint({}));
    write_state(first, "first");
    need(first.finish());
    need(store.write(*node, "before").commit());

    Transaction open = store.write(*node, "open");
    const std::vector<Tid> open_tids{open.tid()};
    CheckpointWriter second = need(store.begin_checkpoint(open_tids));
    need(open.commit());
    write_state(second, "second");
    need(store.write(*node, "during").commit());
    need(second.finish());
    need(store.write(*node, "after").commit());
    store.write(*node, "aborted").abort();
}

void recover(const std::string& path) {
    Store store;
    need(Node::open(path, {.services = {&store}}));
}

}  // namespace
}  // namespace cinnabar::golden

int main(int argc, char** argv) {
    const std::string_view verb = argc == 3 ? argv[1] : "";
    if (verb == "make") {
        cinnabar::golden::make(argv[2]);
    } else if (verb == "recover") {
        cinnabar::golden::recover(argv[2]);
    } else {
        std::cerr << "usage: golden_node make|recover POOL\n";
        return 1;
    }
}
