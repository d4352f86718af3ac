// A program with a PostgreSQL participant, built on an installation. It needs no server, because
// libpq rejects its connection string.
#include <cinnabar/postgres.hpp>

int main() {
    const char* const pool = "postgres.pool";
    std::filesystem::remove(pool);
    if (!cinnabar::Log::create(pool)) return 1;
    cinnabar::postgres::Participant participant("shop", {.connection = "malformed"});
    cinnabar::NodeOptions options;
    participant.add_to(options);
    const auto node = cinnabar::Node::open(pool, options);
    if (!node) return 1;
    const auto database = cinnabar::postgres::Database::open(**node, participant);
    return !database && database.error().code == cinnabar::Errc::invalid_argument ? 0 : 1;
}
