// A PostgreSQL server for one test. It listens only on a socket in its private folder.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <vector>

struct pg_conn;

namespace cinnabar::postgres_test {

// Waits until the condition holds, for a minute at most.
bool eventually(const std::function<bool()>& condition);

// Starts a program that receives `signal` when the calling thread ends, even by SIGKILL. Its output
// is appended to `log`. An unprivileged program runs as the user nobody if the test runs as root.
struct Spawn {
    std::vector<std::string> command;
    std::filesystem::path log;
    int signal = 0;
    bool is_unprivileged = false;
    std::string variable = {};  // NAME=VALUE, its whole environment.
    std::filesystem::path directory = "/";
};
pid_t spawn(const Spawn& program);
// Returns the wait status.
int reap(pid_t child);
std::string content_of(const std::filesystem::path& file);

// A new folder in the temporary directory, which is removed with its content.
class Folder {
  public:
    Folder();
    ~Folder();
    Folder(const Folder&) = delete;
    Folder& operator=(const Folder&) = delete;
    const std::filesystem::path& path() const { return path_; }

  private:
    std::filesystem::path path_;
};

// A connection that does not go through the library.
class Client {
  public:
    explicit Client(const std::string& connection);
    // Returns the first column of the last result, with commas between the rows. It throws errors.
    std::string sql(const std::string& statements);

  private:
    std::unique_ptr<pg_conn, void (*)(pg_conn*)> connection_;
};

// The superuser is admin. The role app has no privileges, and owns the database shop.
class Server {
  public:
    static bool is_installed();

    // The first server with an `archive` stores its new cluster there, and later ones unpack it.
    // That is faster than initdb, but they all have the same system identifier.
    explicit Server(const std::vector<std::string>& settings = {}, const std::string& archive = "");
    // A standby, as after follow().
    explicit Server(const Server* primary);
    ~Server();

    // Returns when the server accepts connections. The settings replace the defaults of the tests.
    void start(const std::vector<std::string>& settings = {});
    // Stops the server without a checkpoint, so that its next start is a crash recovery.
    void crash();
    // Shuts the server down with a checkpoint.
    void stop();
    // A base backup is taken of the running server. A cold copy stops it, and starts it again.
    enum class Backup : uint8_t { base, cold };
    void back_up(Backup kind);
    // Replaces the data by the backup, and starts on the same timeline.
    void restore();
    // Runs a program of PostgreSQL in the server's folder.
    void run_tool(std::vector<std::string> command) const;
    // Replaces the data by a base backup of the primary, and starts as its standby.
    void follow(const Server& primary);
    void promote() const { sql("SELECT pg_promote()", "admin"); }
    // Makes commits wait for a standby, or not. A standby that is made later inherits it.
    void set_synchronous(bool waits) const;
    // Moves the data to a new cluster with pg_upgrade.
    void upgrade();
    // Names this server first, and then the other one.
    std::string connection_with(const Server& other) const;

    std::string connection(const std::string& user = "app",
                           const std::string& database = "shop") const;
    // Runs statements in the database shop, on a new connection.
    std::string sql(const std::string& statements, const std::string& user = "app") const;
    std::string prepared() const { return sql("SELECT gid FROM pg_prepared_xacts ORDER BY gid"); }

  private:
    void create_cluster() const;
    void create_cluster_through(std::string archive) const;
    void give_folder_to_server() const;

    Folder folder_;
    pid_t postmaster_ = 0;
};

}  // namespace cinnabar::postgres_test
