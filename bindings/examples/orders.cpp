// A store with deletes and range scans, whose record format has changed once.
//
//   orders POOL [put KEY VALUE | erase KEY | scan PREFIX]...
//
// The commands run in one transaction. The pool may be one that key_value.cpp has written.
#include <cinnabar/logged_state.hpp>
#include <cinnabar/retry.hpp>
#include <cstdio>
#include <map>
#include <stdexcept>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

using Rows = std::map<std::string, std::string>;

class Orders : public LoggedState {
  public:
    using LoggedState::LoggedState;

    Result<void> put(const Tid& tid, const std::string& key, const std::string& value) {
        return write(tid, key, {"put", key, value});
    }
    Result<void> erase(const Tid& tid, const std::string& key) {
        return write(tid, key, {"erase", key, ""});
    }
    // The lock on the range also keeps other transactions from inserting into it.
    Result<Rows> scan(const Tid& tid, const KeyRange& keys) {
        Rows found;
        const auto look = [&](std::span<const Fields* const> own_writes) {
            for (auto row = rows_.lower_bound(keys.begin);
                 row != rows_.end() && (!keys.end || row->first < *keys.end); ++row)
                found.insert(*row);
            for (const Fields* record : own_writes) change(found, *record);  // oldest first
        };
        return look_up(tid, keys, look).map([&] { return found; });
    }

  private:
    static void change(Rows& rows, const Fields& record) {
        if (record.size() == 2)  // The old format had only a key and a value.
            rows[record[0]] = record[1];
        else if (record.size() == 3 && record[0] == "put")
            rows[record[1]] = record[2];
        else if (record.size() == 3 && record[0] == "erase")
            rows.erase(record[1]);
        else
            throw std::runtime_error("a newer program has written this record");
    }
    void apply(const Fields& record) override { change(rows_, record); }
    void save(const Emit& emit) const override {
        for (const auto& [key, value] : rows_) emit({"put", key, value});
    }

    Rows rows_;
};

Result<void> run_commands(Orders& orders, const Tid& tid, std::span<char*> words) {
    while (!words.empty()) {
        const std::string verb = words[0];
        const size_t count = verb == "put" ? 3 : 2;
        Result<void> done =
            fail(Errc::invalid_argument, "use put KEY VALUE, erase KEY or scan PREFIX");
        if (words.size() < count) return done;
        if (verb == "put") done = orders.put(tid, words[1], words[2]);
        if (verb == "erase") done = orders.erase(tid, words[1]);
        if (verb == "scan")
            done = orders.scan(tid, KeyRange::with_prefix(words[1])).map([](const Rows& rows) {
                for (const auto& [key, value] : rows)
                    std::printf("%s=%s\n", key.c_str(), value.c_str());
            });
        if (!done) return done;
        words = words.subspan(count);
    }
    return {};
}

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    if (argc < 2) return std::fputs("usage: orders POOL [COMMAND]...\n", stderr), 1;
    (void)Log::create(argv[1]);  // It may exist already.
    Orders orders("store");
    const auto node = value_or_exit(Node::open(argv[1], {.services = {&orders}}));
    value_or_exit(run_transaction(*node, [&](const Tid& tid) {
        return run_commands(orders, tid, {argv + 2, argv + argc});
    }));
}
