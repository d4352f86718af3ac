#include "cinnabar/postgres.hpp"

#include <tuple>
#include <utility>

#include "postgres/resource_manager.hpp"

namespace cinnabar::postgres {

namespace {

// Makes a call in the process that owns the connections, and names the database in its error.
template <class Call>
auto checked(const ResourceManager& manager, const Call& call) {
    decltype(call()) result =
        manager.is_forked()
            ? fail(Errc::forked, "the connections belong to the parent process: open new ones")
            : call();
    if (!result) result = fail(manager.reporter().named(std::move(result.error())));
    return result;
}

}  // namespace

Participant::Participant(std::string name, Options options)
    : manager_(std::make_unique<ResourceManager>(std::move(name), std::move(options))) {}

// Closing a connection in a child would end the parent's session at the server.
Participant::~Participant() {
    if (manager_->is_forked()) std::ignore = manager_.release();
}

void Participant::add_to(NodeOptions& options) {
    manager_->add_to(options);
}

Result<Database> Database::open(Node& node, Participant& participant) {
    ResourceManager& manager = *participant.manager_;
    if (auto opened = checked(manager, [&] { return manager.open(node); }); !opened)
        return fail(std::move(opened.error()));
    return Database(manager);
}

Database::Database(Database&& other) noexcept : manager_(std::exchange(other.manager_, nullptr)) {}

Database::~Database() {
    if (manager_ != nullptr && !manager_->is_forked()) manager_->close();
}

Result<Rows> Database::execute(const Tid& tid, const std::string& sql,
                               const std::vector<Value>& parameters) {
    return checked(*manager_, [&] { return manager_->execute(tid, sql, parameters); });
}

Result<void> Database::wait_until_settled(std::chrono::milliseconds time) {
    return checked(*manager_, [&] { return manager_->wait_until_settled(time); });
}

}  // namespace cinnabar::postgres
