// PostgreSQL as a participant.
#include "cinnabar/postgres.hpp"

#include "arguments.hpp"
#include "cinnabar_rpc.h"
#include "participant.hpp"

namespace cinnabar::c {

namespace {

static_assert(sizeof(cnb_postgres_options) == 32, "old programs state this size");

class PostgresMember final : public Member {
  public:
    PostgresMember(const std::string& name, postgres::Options options)
        : name_(name), participant_(name, std::move(options)) {}

    postgres::Database& database() { return database_.value(); }

  private:
    std::string member_name() override { return name_; }
    void add_to(NodeOptions& options) override { participant_.add_to(options); }
    void on_node_open(Node& opened) override {
        database_.emplace(must(postgres::Database::open(opened, participant_)));
    }
    void on_node_close() override { database_.reset(); }

    const std::string name_;
    postgres::Participant participant_;
    std::optional<postgres::Database> database_;
};

constexpr Kind kRows{"postgres rows"};
using HeldRows = Held<postgres::Rows, kRows>;

}  // namespace

extern "C" {

int32_t cnb_postgres_open(const char* name, const cnb_postgres_options* options,
                          cnb_participant** database) {
    return guarded([&] {
        cnb_participant*& place = place_for(database);
        check_only_library();
        const cnb_postgres_options& stated = options_of(options);
        if (stated.reserved != 0) refuse_argument("reserved", "is not 0");
        postgres::Options chosen{.connection = given(stated.connection, "connection"),
                                 .connections_max = stated.connections_max};
        take(chosen.timeout, stated.timeout_ms);
        take(chosen.idle_time, stated.idle_time_ms);
        make_handle<HeldParticipant>(place, nullptr,
                                     std::make_shared<PostgresMember>(given(name, "name"), chosen));
    });
}

int32_t cnb_postgres_execute(cnb_participant* database, cnb_tid tid, const char* sql,
                             const char* const* parameters, size_t parameter_count,
                             cnb_postgres_rows** rows) {
    return guarded([&] {
        give(rows, nullptr);
        const InNode<PostgresMember> held(database);
        std::vector<postgres::Value> values;
        for (const char* text : list_of(parameters, parameter_count, "parameters"))
            values.push_back(text != nullptr ? postgres::Value(text) : std::nullopt);
        auto found = must(held->database().execute(tid_from(tid), given(sql, "sql"), values));
        if (rows != nullptr) make_handle<HeldRows>(*rows, nullptr, std::move(found));
    });
}

int32_t cnb_postgres_wait_until_settled(cnb_participant* database, uint32_t timeout_ms) {
    return guarded([&] {
        const InNode<PostgresMember> held(database);
        must(held->database().wait_until_settled(std::chrono::milliseconds(timeout_ms)));
    });
}

int32_t cnb_postgres_rows_describe(cnb_postgres_rows* rows, size_t* row_count, size_t* column_count,
                                   const char** command, uint64_t* affected) {
    return guarded([&] {
        const Pin<HeldRows> held(rows);
        const postgres::Rows& all = held->value;
        give(row_count, all.values.size());
        give(column_count, all.values.empty() ? 0 : all.values.front().size());
        give(command, all.command.c_str());
        give(affected, all.count);
    });
}

int32_t cnb_postgres_rows_get(cnb_postgres_rows* rows, size_t row, size_t column,
                              const char** value) {
    return guarded([&] {
        const Pin<HeldRows> held(rows);
        const auto& values = held->value.values;
        if (row >= values.size()) refuse_argument("row", "is out of range");
        if (column >= values[row].size()) refuse_argument("column", "is out of range");
        const postgres::Value& found = values[row][column];
        give(value, found ? found->c_str() : nullptr);
    });
}

int32_t cnb_postgres_sqlstate(const char* message, char state[6]) {
    return guarded([&] {
        const Error error{Errc::aborted, given(message, "message"), {}, {}};
        state[postgres::sqlstate_of(error).copy(given(state, "state"), 5)] = '\0';
    });
}

}  // extern "C"

}  // namespace cinnabar::c
