// A PostgreSQL database as a participant in the transactions of a node.
//
//   postgres::Participant participant("orders", {.connection = "host=db dbname=shop"});
//   NodeOptions options = {.services = {&stock}, .on_alarm = ...};
//   participant.add_to(options);
//   auto node = Node::open("pool", options);
//   auto orders = postgres::Database::open(**node, participant);
//
//   Transaction sale = (*node)->begin();
//   orders->execute(sale.tid(), "INSERT INTO orders VALUES ($1, $2)", {"17", item});
//   stock.take(sale.tid(), item);
//   if (!sale.commit()) ...                  // Neither has changed.
//
// A transaction's work in the database is its *branch*. The first statement borrows a connection
// until the transaction ends. A branch that wrote is committed with PREPARE TRANSACTION and COMMIT
// PREPARED. reference/POSTGRES_RULES.md describes recovery, alarms and limits.
//
// Durability. When Transaction::commit succeeds, the branch is durable and will be committed. It is
// visible by then unless the server failed to answer. In that case a thread of the Database repeats
// COMMIT PREPARED, also after a restart, and the branch keeps its locks meanwhile.
//
// Ownership. The Participant outlives the node, and the Database ends before the node. Declaring
// them in the order above ensures both. A node that serves calls must have drained by then, so that
// no handler uses the Database. In a child process after fork, calls fail with `forked` and
// destructors leave the parent's connections alone.
//
// Threads. A Database may be used by any number of threads. Statements of one transaction run one
// at a time. So do its calls' handlers, from their first statement until they return.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/node.hpp"
#include "cinnabar/retry.hpp"

namespace cinnabar::postgres {

class ResourceManager;

struct Options {
    // A libpq connection string or URI. Its application_name is replaced: recovery finds the
    // participant's connections by that name.
    std::string connection;
    // Limits each wait for a connection, PREPARE TRANSACTION, COMMIT PREPARED or a rollback. The
    // program's own statements are limited by their transaction's deadline instead.
    std::chrono::milliseconds timeout{10'000};
    // The most connections that transactions hold at once. Further transactions wait in order of
    // arrival. 0 means three quarters of what the server, the database and the role allow.
    uint32_t connections_max = 0;
    // A connection that no transaction has used for this long is closed, within a second.
    std::chrono::milliseconds idle_time{10'000};
};

// A parameter or a field, in PostgreSQL's text format. No value means NULL.
using Value = std::optional<std::string>;

struct Rows {
    std::vector<std::vector<Value>> values;  // By row, then by column.
    std::string command;                     // The command tag, such as "UPDATE 3".
    uint64_t count = 0;                      // The rows that were changed or returned.
};

// Returns the SQLSTATE of an error that the server reported, such as "40001". Otherwise it is
// empty. It also takes the errors of Transaction::commit, as does can_retry_help().
std::string_view sqlstate_of(const Error& error);

// The service that logs a database's branches. An object serves one node, once.
class Participant {
  public:
    // The log knows the participant by its name, which must therefore not change.
    Participant(std::string name, Options options);
    ~Participant();
    Participant(const Participant&) = delete;
    Participant& operator=(const Participant&) = delete;

    // Adds the service to the options, and extends their on_low_space so that it writes
    // checkpoints. It reports through their on_alarm and on_notice. Set all three before this call.
    void add_to(NodeOptions& options);

  private:
    friend class Database;
    std::unique_ptr<ResourceManager> manager_;
};

class Database {
  public:
    // Connects, and commits or rolls back the branches that earlier runs left. A server that is
    // down, or a standby that is not promoted yet, is not an error: it raises an alarm, and
    // recovery goes on when there is a primary again.
    // Errors: invalid_argument (the options; max_prepared_transactions is 0; the server is older
    // than 13; the participant was opened before), permission (the server is up and refuses the
    // connection), failed (the participant is in no node), no_resource, and those of
    // Service::checkpoint.
    static Result<Database> open(Node& node, Participant& participant);
    Database(Database&& other) noexcept;
    Database& operator=(Database&&) = delete;
    // Stops retrying, which may wait for Options::timeout. The next run finishes what is left.
    ~Database();

    // Runs one statement in the transaction. `parameters` replace $1, $2 and so on, and are never
    // parsed as SQL. After an error the transaction can only abort. The exception is `aborted` with
    // an SQLSTATE, which ROLLBACK TO SAVEPOINT can undo. Settings, roles, prepared statements and
    // advisory locks of the session last until the transaction begins to commit, or aborts.
    // Errors: aborted (the server rejected the statement: see sqlstate_of); unavailable, timed_out
    // (there is no connection, or it was lost); invalid_argument (a NUL byte; COPY, LISTEN or
    // NOTIFY; a statement that would end the transaction or changed application_name; the server is
    // unsuitable, as for open; another database has unfinished branches); ended (the transaction
    // has aborted, or its commit has begun); as Node::on_end.
    Result<Rows> execute(const Tid& tid, const std::string& sql,
                         const std::vector<Value>& parameters = {});

    // Waits until the server has confirmed the outcome of every transaction that has ended, in this
    // run or an earlier one. Errors: timed_out (the message has the obstacle).
    Result<void> wait_until_settled(std::chrono::milliseconds time);

  private:
    explicit Database(ResourceManager& manager) : manager_(&manager) {}
    ResourceManager* manager_;
};

}  // namespace cinnabar::postgres
