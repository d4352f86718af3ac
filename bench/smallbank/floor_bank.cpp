// The floor: the same requests and forces on the bare log and on TCP, with no locks, no sessions
// and no handling of failures. A shard has one thread, which reads all that has arrived, forces
// once, and writes each connection once. Each client has a connection to each shard.
#include <sys/epoll.h>
#include <sys/socket.h>

#include <filesystem>

#include "smallbank/shards.hpp"

namespace cinnabar::bench::smallbank {

namespace {

struct Message {
    enum class Kind : uint32_t { run, totals, prepare, vote, outcome };

    Kind kind = Kind::run;
    uint32_t client = 0;  // It is the client's connection at the coordinator.
    Request request = {};
    int64_t result = 0;
};

// One end of a connection. It does not own the socket.
class Connection {
  public:
    explicit Connection(int socket) : socket_(socket) {}

    void queue(const Message& message) { out_ += packed(message); }
    void flush() {
        for (std::string_view rest = out_; !rest.empty();) {
            const ssize_t sent = ::send(socket_, rest.data(), rest.size(), MSG_NOSIGNAL);
            or_throw(sent >= 0, "write", "a connection of the floor");
            rest.remove_prefix(static_cast<size_t>(sent));
        }
        out_.clear();
    }
    // Waits for bytes, and calls `take` for each message that is complete.
    template <class Take>
    void receive(const Take& take) {
        const ssize_t count = ::recv(socket_, buffer_.data(), buffer_.size(), 0);
        if (count <= 0) throw_error(Errc::io, "a connection of the floor has ended");
        in_.append(buffer_.data(), static_cast<size_t>(count));
        std::string_view rest = in_;
        for (; rest.size() >= sizeof(Message); rest.remove_prefix(sizeof(Message)))
            take(unpacked<Message>(rest));
        in_.erase(0, in_.size() - rest.size());
    }

  private:
    int socket_;
    std::string in_, out_;
    std::array<char, 4096> buffer_ = {};
};

// A change takes effect when its request arrives, because no transaction aborts.
class FloorShard {
  public:
    // The first socket leads to the other shard.
    FloorShard(const std::string& pool, uint32_t customers, const std::vector<int>& sockets)
        : log_(value_of(Log::create(pool).and_then([&] { return Log::open(pool); }))),
          stream_(value_of(log_.add_stream("floor", Writers::one))),
          service_(value_of(log_.add_service("floor", "customers"))),
          rows_(customers),
          connections_(sockets.begin(), sockets.end()) {
        for (uint32_t index = 0; index < sockets.size(); ++index) {
            epoll_event event = {.events = EPOLLIN, .data = {.u32 = index}};
            or_throw(::epoll_ctl(ready_.get(), EPOLL_CTL_ADD, sockets[index], &event) == 0, "watch",
                     "a connection of the floor");
        }
    }

    [[noreturn]] void serve() {
        for (std::array<epoll_event, 64> events = {};;) {
            const int count = ::epoll_wait(ready_.get(), events.data(), events.size(), -1);
            for (const epoll_event& event : std::span(events).first(size_t(std::max(count, 0)))) {
                const uint32_t from = event.data.u32;
                connections_[from].receive([&](const Message& message) { take(message, from); });
            }
            other().flush();
            if (!awaiting_force_.empty()) force();
            for (Connection& connection : connections_) connection.flush();
        }
    }

  private:
    using Kind = Message::Kind;

    Connection& other() { return connections_.front(); }
    int64_t change_row(const Request& request) { return rows_[request.customer / 2].run(request); }

    void take(Message message, uint32_t from) {
        switch (message.kind) {
            case Kind::run: message.client = from; return begin(message);
            case Kind::totals:
                for (const Customer& row : rows_) connections_[from].queue({.result = row.total()});
                return;
            case Kind::prepare:
                change_row(deposit_for(message.request, message.result));
                return log_and_await_force(message);
            case Kind::vote: return log_and_await_force(message);
            case Kind::outcome: return log(message);
        }
    }

    void begin(Message message) {
        const Request& request = message.request;
        message.result = change_row(request);
        if (request.procedure == Procedure::balance)
            return connections_[message.client].queue(message);
        if (request.spans_shards()) return pass_on(message, Kind::prepare);
        if (request.has_payee()) change_row(deposit_for(request, message.result));
        log_and_await_force(message);
    }

    void pass_on(Message message, Kind kind) {
        message.kind = kind;
        other().queue(message);
    }

    void log(const Message& message) {
        last_ = value_of(stream_.append(std::as_bytes(std::span(&message, 1)),
                                        {.durability = Durability::lazy}));
    }
    void log_and_await_force(const Message& message) {
        log(message);
        awaiting_force_.push_back(message);
    }

    void force() {
        constexpr uint64_t kReleaseBytes = 4 << 20;
        value_of(stream_.force(last_));
        for (const Message& message : awaiting_force_) {
            if (message.kind == Kind::prepare)
                pass_on(message, Kind::vote);
            else
                connections_[message.client].queue(message);
            if (message.kind == Kind::vote) pass_on(message, Kind::outcome);
        }
        awaiting_force_.clear();
        if (last_.value - released_.value < kReleaseBytes) return;
        released_ = last_;
        value_of(log_.release(service_, released_));
    }

    Log log_;
    Stream stream_;
    ServiceId service_;
    Lsn last_, released_;
    std::vector<Customer> rows_;
    std::vector<Connection> connections_;
    const os::Descriptor ready_{::epoll_create1(EPOLL_CLOEXEC)};
    std::vector<Message> awaiting_force_;
};

class FloorBank final : public Bank {
  public:
    FloorBank(const BankOptions& options, const std::string& folder)
        : customers_of_shard_(options.customers / 2) {
        std::filesystem::create_directories(folder);
        const std::array<int, 2> between_shards = connect_sockets();
        for (const unsigned shard : {0U, 1U}) {
            std::vector<int> served = {between_shards.at(shard)};
            for (uint32_t client = 0; client < options.clients; ++client) {
                const auto [near, far] = connect_sockets();
                clients_.at(shard).emplace_back(near);
                served.push_back(far);
            }
            const std::string pool = folder + "/" + std::to_string(shard) + ".pool";
            shards_.push_back(std::make_unique<Child>(
                [&](const Channel&) { FloorShard(pool, customers_of_shard_, served).serve(); }));
            for (const int socket : served) close_socket(socket);
        }
    }

    int64_t run(unsigned client, const Request& request) override {
        return ask(clients_.at(request.customer % 2).at(client), {.request = request}, 1).front();
    }
    std::vector<int64_t> totals(unsigned shard) override {
        return ask(clients_.at(shard).front(), {Message::Kind::totals}, customers_of_shard_);
    }

  private:
    static std::vector<int64_t> ask(Connection& shard, const Message& question, size_t answers) {
        shard.queue(question);
        shard.flush();
        std::vector<int64_t> results;
        while (results.size() < answers)
            shard.receive([&](const Message& answer) { results.push_back(answer.result); });
        return results;
    }

    std::array<int, 2> connect_sockets() {
        const std::array<int, 2> pair = connected_sockets();
        for (const int socket : pair) sockets_.emplace_back(socket);
        return pair;
    }
    // A client then notices if its shard dies.
    void close_socket(int socket) {
        std::erase_if(sockets_, [&](const os::Descriptor& own) { return own.get() == socket; });
    }

    const uint32_t customers_of_shard_;
    std::vector<os::Descriptor> sockets_;
    std::array<std::vector<Connection>, 2> clients_;
    std::vector<std::unique_ptr<Child>> shards_;
};

}  // namespace

std::unique_ptr<Bank> make_floor_bank(const BankOptions& options, const std::string& folder) {
    return std::make_unique<FloorBank>(options, folder);
}

}  // namespace cinnabar::bench::smallbank
