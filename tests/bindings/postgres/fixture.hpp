// A server with a table, and runs of a program that writes to it through a node.
#pragma once

#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>

#include "bindings/postgres/server.hpp"
#include "cinnabar/postgres.hpp"
#include "test_program.hpp"

namespace cinnabar::postgres_test {

inline constexpr std::chrono::milliseconds kPatience = std::chrono::minutes(1);
inline constexpr CreateOptions kSmallPool = {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10};

template <class T>
T must(Result<T> result) {
    if (!result) throw std::runtime_error(result.error().message);
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

template <class T>
Error error_of(const Result<T>& result) {
    if (result) throw std::runtime_error("the call succeeded");
    return result.error();
}

testing::AssertionResult contains(const std::string& text, const std::string& part);

// What `cinnabar txn breadcrumbs` lists.
std::string breadcrumbs_of(Node& node);

class Messages {
  public:
    std::function<void(const std::string&)> sink() {
        return [this](const std::string& message) {
            std::lock_guard lock(mutex_);
            text_ += message + "\n";
        };
    }
    std::string text() const {
        std::lock_guard lock(mutex_);
        return text_;
    }

  private:
    mutable std::mutex mutex_;
    std::string text_;
};

// A service that lets a test act within a commit. Services are called in the order of enlistment.
class Hook final : public Service {
  public:
    Hook() : Service("hook", ServiceClass::two_phase, Keeps::records) {}

    void join(const Tid& tid) { must(must(enter(tid)).append(std::as_bytes(std::span(padding_)))); }
    Result<void> save() { return checkpoint({}, {}); }

    std::function<void()> at_vote = [] {}, at_end = [] {};
    Vote answer = Vote::recoverable;

  private:
    Result<void> recover(Replay&) override { return {}; }
    std::optional<Vote> vote(const Question&) override {
        at_vote();
        return answer;
    }
    void end(const Tid&, Ending) override { at_end(); }

    const char padding_[500] = {};
};

struct Settings {
    std::string connection;
    std::filesystem::path pool;
    std::chrono::milliseconds timeout = kPatience;
    bool restored = false;
    uint32_t connections_max = 0;
    std::chrono::milliseconds idle_time = kPatience;
};

// One run of a program. The pool is small, so that the log wraps around.
struct Program {
    explicit Program(const Settings& settings, bool opens_database = true)
        : participant("shop", {settings.connection, settings.timeout, settings.connections_max,
                               settings.idle_time}) {
        if (!std::filesystem::exists(settings.pool)) must(Log::create(settings.pool, kSmallPool));
        NodeOptions options = {.restored = settings.restored,
                               .services = {&hook},
                               .on_alarm = alarms.sink(),
                               .on_notice = notices.sink()};
        options.log.emulate = Emulate::cache_line;
        options.log.on_low_space = [this](const LowSpace&) { (void)hook.save(); };
        participant.add_to(options);
        node = must(Node::open(settings.pool, options));
        if (opens_database) opened.emplace(must(postgres::Database::open(*node, participant)));
    }

    postgres::Database& database() {
        if (!opened) throw std::runtime_error("the database is not open");
        return *opened;
    }
    void insert(const Tid& tid, const std::string& name) {
        must(database().execute(tid, "INSERT INTO items VALUES ($1)", {name}));
    }
    Result<void> commit(const std::string& name) {
        Transaction transaction = node->begin();
        insert(transaction.tid(), name);
        return transaction.commit();
    }
    // The action runs after the branch has voted, and before the decision.
    Result<void> commit_and_before_decision(const std::string& name, std::function<void()> action) {
        Transaction transaction = node->begin();
        insert(transaction.tid(), name);
        hook.join(transaction.tid());
        hook.at_vote = std::move(action);
        auto committed = transaction.commit();
        hook.at_vote = [] {};
        return committed;
    }
    // The action runs after the decision is durable, and before the branch is notified.
    Result<void> commit_and_after_decision(const std::string& name, std::function<void()> action) {
        Transaction transaction = node->begin();
        hook.join(transaction.tid());
        insert(transaction.tid(), name);
        hook.at_end = std::move(action);
        auto committed = transaction.commit();
        hook.at_end = [] {};
        return committed;
    }
    // Commits transactions without a branch, until the log has reused all its segments twice.
    void wrap_the_log() {
        for (int i = 0; i < 30'000; ++i) {
            const bool is_committed = eventually([&] {
                try {
                    Transaction transaction = node->begin();
                    hook.join(transaction.tid());
                    return transaction.commit().has_value();
                } catch (const std::runtime_error&) {
                    return false;  // The checkpoints run in another thread, and may be late.
                }
            });
            if (!is_committed) throw std::runtime_error("the log stays full");
        }
    }

    Messages alarms, notices;
    Hook hook;
    postgres::Participant participant;
    std::unique_ptr<Node> node;
    std::optional<postgres::Database> opened;
};

void die();

// Runs a program in a child process, which is expected to kill itself or to be killed.
pid_t start_doomed(const Settings& settings, const std::function<void(Program&)>& body);

void run_until_killed(const Settings& settings, const std::function<void(Program&)>& body);

class Postgres : public testing::Test {
  protected:
    void SetUp() override {
        if (!Server::is_installed()) GTEST_SKIP() << "the package postgresql is not installed";
        server = std::make_unique<Server>(std::vector<std::string>(),
                                          in_build_tree("tests/bindings/postgres/cluster"));
        server->sql("CREATE TABLE items (name text PRIMARY KEY)");
        settings = {server->connection(), folder.path() / "pool"};
    }

    std::string items() const { return server->sql("SELECT name FROM items ORDER BY name"); }
    // Makes PREPARE TRANSACTION run this PL/pgSQL for each inserted item.
    void during_prepare(const std::string& code) const {
        server->sql("CREATE FUNCTION late() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN " + code +
                    "; RETURN NULL; END $$; CREATE CONSTRAINT TRIGGER late AFTER INSERT ON items"
                    " INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION late()");
    }
    std::string waiting_for_locks() const {
        return server->sql("SELECT count(*) FROM pg_locks WHERE NOT granted");
    }

    Folder folder;
    std::unique_ptr<Server> server;
    Settings settings;
};

}  // namespace cinnabar::postgres_test
