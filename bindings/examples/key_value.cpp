// A subclass of LoggedState: a small store that runs for ever in a pool of fixed size. The program
// counts its own runs. store.cpp uses the ready-made KeyValueStore.
#include <cinnabar/logged_state.hpp>
#include <cstdio>
#include <map>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

class Store : public LoggedState {
  public:
    using LoggedState::LoggedState;

    Result<void> put(const Tid& tid, const std::string& key, const std::string& value) {
        return write(tid, key, {key, value});  // locks the key and logs the record
    }
    Result<std::optional<std::string>> get(const Tid& tid, const std::string& key) {
        std::optional<std::string> value;
        const auto look = [&](std::span<const Fields* const> own_writes) {
            if (const auto found = data_.find(key); found != data_.end()) value = found->second;
            if (!own_writes.empty()) value = own_writes.back()->at(1);
        };
        return look_up(tid, key, look).map([&] { return value; });
    }

  private:
    void apply(const Fields& record) override { data_[record[0]] = record[1]; }
    void save(const Emit& emit) const override {
        for (const auto& [key, value] : data_) emit({key, value});
    }

    std::map<std::string, std::string> data_;
};

Result<int> count_run(const char* path) {
    auto created = Log::create(path);
    if (!created && created.error().code != Errc::already_exists) return fail(created.error());
    Store store("store");
    const auto node = Node::open(path, {.services = {&store}});  // recovers the store
    if (!node) return fail(node.error());

    Transaction transaction = (*node)->begin();
    const auto before = store.get(transaction.tid(), "runs");
    if (!before) return fail(before.error());
    const int runs = std::stoi(before->value_or("0")) + 1;
    return store.put(transaction.tid(), "runs", std::to_string(runs))
        .and_then([&] { return transaction.commit(); })
        .map([&] { return runs; });
}

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    const Result<int> runs = count_run(argc > 1 ? argv[1] : "store.pool");
    if (!runs) return std::fprintf(stderr, "%s\n", runs.error().message.c_str()), 1;
    std::printf("run %d\n", *runs);
}
