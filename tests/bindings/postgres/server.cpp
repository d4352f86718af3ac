#include "bindings/postgres/server.hpp"

#include <fcntl.h>
#include <grp.h>
#include <libpq-fe.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <fstream>
#include <sstream>
#include <stdexcept>
#include <thread>
#include <utility>

namespace cinnabar::postgres_test {

namespace {

// PostgreSQL refuses to run as root.
constexpr uid_t kNobody = 65534;

}  // namespace

bool eventually(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    while (!condition()) {
        if (std::chrono::steady_clock::now() > deadline) return false;
        std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
    return true;
}

// A change of user clears the parent-death signal, so that is set last.
pid_t spawn(const Spawn& program) {
    std::vector<const char*> words;
    words.reserve(program.command.size() + 1);
    for (const std::string& word : program.command) words.push_back(word.c_str());
    words.push_back(nullptr);
    const char* const environment[] = {
        program.variable.empty() ? nullptr : program.variable.c_str(), nullptr};
    const pid_t parent = ::getpid();
    const pid_t child = ::fork();
    if (child < 0) throw std::runtime_error("cannot fork");
    if (child > 0) return child;

    const int log = ::open(program.log.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
    bool is_ready = ::dup2(log, STDOUT_FILENO) >= 0 && ::dup2(log, STDERR_FILENO) >= 0 &&
                    ::close_range(STDERR_FILENO + 1, ~0U, 0) == 0 &&
                    ::chdir(program.directory.c_str()) == 0;
    if (is_ready && program.is_unprivileged && ::geteuid() == 0)
        is_ready = ::setgroups(0, nullptr) == 0 && ::setgid(kNobody) == 0 && ::setuid(kNobody) == 0;
    if (is_ready && ::prctl(PR_SET_PDEATHSIG, program.signal) == 0 && ::getppid() == parent)
        ::execve(words[0], const_cast<char**>(words.data()), const_cast<char**>(environment));
    ::_exit(127);
}

int reap(pid_t child) {
    int status = 0;
    while (::waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
    return status;
}

std::string content_of(const std::filesystem::path& file) {
    std::ostringstream text;
    text << std::ifstream(file).rdbuf();
    return text.str();
}

Folder::Folder() {
    std::string name = std::filesystem::temp_directory_path() / "cinnabar-postgres.XXXXXX";
    if (::mkdtemp(name.data()) == nullptr) throw std::runtime_error("cannot create " + name);
    path_ = name;
}

Folder::~Folder() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
}

Client::Client(const std::string& connection)
    : connection_(PQconnectdb(connection.c_str()), PQfinish) {}

std::string Client::sql(const std::string& statements) {
    const std::unique_ptr<PGresult, void (*)(PGresult*)> result(
        PQexec(connection_.get(), statements.c_str()), PQclear);
    const ExecStatusType status = PQresultStatus(result.get());
    if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK)
        throw std::runtime_error(statements + ": " + PQerrorMessage(connection_.get()));
    std::string column;
    for (int row = 0; row < PQntuples(result.get()); ++row)
        column.append(row == 0 ? "" : ",").append(PQgetvalue(result.get(), row, 0));
    return column;
}

bool Server::is_installed() {
    return std::filesystem::exists(INITDB);
}

void Server::give_folder_to_server() const {
    const std::filesystem::path& folder = folder_.path();
    if (::geteuid() == 0 && ::chown(folder.c_str(), kNobody, kNobody) != 0)
        throw std::runtime_error("cannot give " + folder.string() + " to the user nobody");
}

void Server::run_tool(std::vector<std::string> command) const {
    const std::filesystem::path& folder = folder_.path();
    give_folder_to_server();
    command[0] = std::filesystem::canonical(INITDB).parent_path() / command[0];
    if (reap(spawn({command, folder / "log", SIGTERM, true, "", folder})) != 0)
        throw std::runtime_error(command[0] + " failed: " + content_of(folder / "log"));
}

void Server::create_cluster() const {
    run_tool({"initdb", "--pgdata=data", "--username=admin", "--auth=trust", "--encoding=UTF8",
              "--no-locale", "--no-sync"});
}

// Another version of the server, or another user, needs its own archive.
void Server::create_cluster_through(std::string archive) const {
    const auto version = std::filesystem::last_write_time(INITDB).time_since_epoch().count();
    archive += std::to_string(version) + "-" + std::to_string(::geteuid()) + ".tar";
    const std::filesystem::path& folder = folder_.path();
    const auto tar = [&](const char* mode, const std::string& file) {
        if (reap(spawn({{"/bin/tar", mode, file, "data"},
                        folder / "tar.log",
                        SIGKILL,
                        false,
                        "",
                        folder})) != 0)
            throw std::runtime_error(content_of(folder / "tar.log"));
    };
    if (std::filesystem::exists(archive)) {
        give_folder_to_server();
        return tar("-xf", archive);
    }
    create_cluster();
    const std::string unfinished = archive + std::to_string(::getpid());
    tar("-cf", unfinished);
    std::filesystem::rename(unfinished, archive);
}

Server::Server(const Server* primary) {
    follow(*primary);
}

void Server::follow(const Server& primary) {
    crash();
    std::filesystem::remove_all(folder_.path() / "data");
    run_tool({"pg_basebackup", "--pgdata=data", "--write-recovery-conf", "--no-sync",
              "--checkpoint=fast", "--dbname=" + primary.connection("admin")});
    start();
}

void Server::stop() {
    ::kill(postmaster_, SIGINT);
    reap(std::exchange(postmaster_, 0));
}

void Server::back_up(Backup kind) {
    if (kind == Backup::base)
        return run_tool({"pg_basebackup", "--pgdata=backup", "--no-sync", "--checkpoint=fast",
                         "--dbname=" + connection("admin")});
    stop();
    const std::filesystem::path& folder = folder_.path();
    const Spawn copy = {
        {"/bin/cp", "-a", "data", "backup"}, folder / "log", SIGKILL, true, "", folder};
    if (reap(spawn(copy)) != 0) throw std::runtime_error(content_of(folder / "log"));
    start();
}

void Server::restore() {
    crash();
    std::filesystem::remove_all(folder_.path() / "data");
    std::filesystem::rename(folder_.path() / "backup", folder_.path() / "data");
    start();
}

void Server::set_synchronous(bool waits) const {
    const std::string names = waits ? "walreceiver" : "";
    sql("ALTER SYSTEM SET synchronous_standby_names = '" + names + "'", "admin");
    sql("SELECT pg_reload_conf()", "admin");
    eventually([&] { return sql("SHOW synchronous_standby_names") == names; });
    sql("CHECKPOINT", "admin");  // The checkpointer publishes the setting.
}

void Server::upgrade() {
    Client admin(connection("admin", "postgres"));
    admin.sql("ALTER DATABASE shop RENAME TO template1");
    admin.sql("CREATE DATABASE shop TEMPLATE template1 OWNER app");
    admin.sql("ALTER DATABASE template1 IS_TEMPLATE true");
    stop();
    std::filesystem::rename(folder_.path() / "data", folder_.path() / "old");
    create_cluster();
    run_tool({"pg_upgrade", "--username=admin", "--old-datadir=old", "--new-datadir=data",
              "--no-sync", "--old-bindir", std::filesystem::canonical(INITDB).parent_path()});
    start();
}

std::string Server::connection_with(const Server& other) const {
    return connection() + " host='" + folder_.path().string() + "," +
           other.folder_.path().string() + "'";
}

Server::Server(const std::vector<std::string>& settings, const std::string& archive) {
    archive.empty() ? create_cluster() : create_cluster_through(archive);
    start(settings);
    Client admin(connection("admin", "postgres"));
    admin.sql("CREATE ROLE app LOGIN");
    admin.sql("ALTER DATABASE template1 IS_TEMPLATE false");
    admin.sql("ALTER DATABASE template1 RENAME TO shop");
    admin.sql("ALTER DATABASE shop OWNER TO app");
}

Server::~Server() {
    crash();
}

// The tests kill processes but not the machine, so the server need not sync.
void Server::start(const std::vector<std::string>& settings) {
    const std::filesystem::path& folder = folder_.path();
    std::vector<std::string> command = {
        std::filesystem::canonical(INITDB).parent_path() / "postgres",
        "-D",
        folder / "data",
        "-k",
        folder,
        "--port=5432",
        "--listen_addresses=",
        "--max_prepared_transactions=40",
        "--shared_buffers=16MB",
        "--dynamic_shared_memory_type=mmap",
        "--fsync=off"};
    for (const std::string& setting : settings) command.push_back("--" + setting);
    postmaster_ = spawn({command, folder / "log", SIGQUIT, true});
    const std::string admin = connection("admin", "postgres");
    if (eventually([&] { return PQping(admin.c_str()) == PQPING_OK; })) return;
    crash();
    throw std::runtime_error("the server did not start: " + content_of(folder / "log"));
}

void Server::crash() {
    if (postmaster_ == 0) return;
    ::kill(postmaster_, SIGQUIT);
    reap(std::exchange(postmaster_, 0));
}

// The empty hostaddr keeps the environment from redirecting the connection.
std::string Server::connection(const std::string& user, const std::string& database) const {
    return "host='" + folder_.path().string() + "' hostaddr='' port=5432 user=" + user +
           " dbname=" + database;
}

std::string Server::sql(const std::string& statements, const std::string& user) const {
    return Client(connection(user)).sql(statements);
}

}  // namespace cinnabar::postgres_test
