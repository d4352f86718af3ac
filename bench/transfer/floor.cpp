// The floor: a bare two-phase commit on the log. Each end has one thread and a hash map, and forces
// once for all that it has read. There are no locks, no sessions and no handling of failures. An
// outcome travels with the next requests, and is not acknowledged.
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cstring>
#include <thread>
#include <unordered_map>
#include <vector>

#include "nodes/rig.hpp"
#include "transfer/contender.hpp"

namespace cinnabar::transfer_bench {

namespace {

enum class Kind : uint32_t { prepare, vote, commit, rest };
struct Message {
    Kind kind = Kind::prepare;
    uint32_t key = 0;
    std::array<char, kValueBytes> value = {};
};
constexpr size_t kBatchMax = 256;

// One direction of the link through shared memory.
struct Ring {
    alignas(128) std::atomic<uint64_t> written = 0;
    alignas(128) std::array<Message, kBatchMax> slots;
};

// The socket carries the messages, or with rings only wakes a server that rests.
class Wire {
  public:
    Wire(int socket, Ring* out, Ring* in, bool polls)
        : socket_(socket), out_(out), in_(in), polls_(polls) {}

    void wake() const { std::ignore = ::write(socket_, "", 1); }
    void rest() const {
        char nothing = 0;
        std::ignore = ::read(socket_, &nothing, 1);
    }
    void send(std::vector<Message>& batch) {
        if (out_ == nullptr && !batch.empty())
            std::ignore = ::write(socket_, batch.data(), batch.size() * sizeof(Message));
        if (out_ != nullptr) {
            for (const Message& message : batch) out_->slots.at(sent_++ % kBatchMax) = message;
            out_->written.store(sent_, std::memory_order_release);
        }
        batch.clear();
    }
    std::span<const Message> receive() {
        size_t count = 0;
        if (in_ != nullptr) {
            uint64_t written = 0;
            while ((written = in_->written.load(std::memory_order_acquire)) == received_) continue;
            while (received_ < written)
                arrived_.at(count++) = in_->slots.at(received_++ % kBatchMax);
            return {arrived_.data(), count};
        }
        auto* const bytes = reinterpret_cast<char*>(arrived_.data());
        while (count == 0 || count % sizeof(Message) != 0) {
            const ssize_t more =
                ::recv(socket_, bytes + count, sizeof arrived_ - count, polls_ ? MSG_DONTWAIT : 0);
            if (more == 0) ::_exit(1);
            count += static_cast<size_t>(std::max<ssize_t>(more, 0));
        }
        return {arrived_.data(), count / sizeof(Message)};
    }

  private:
    const int socket_;
    Ring *const out_, *const in_;
    const bool polls_;
    uint64_t sent_ = 0, received_ = 0;
    std::array<Message, kBatchMax> arrived_;
};

class Store {
  public:
    Store(const std::filesystem::path& pool, const Shape& shape)
        : log_(value_or_exit(Log::create(pool, {shape.pool_bytes}).and_then([&] {
              return Log::open(pool, log_options(shape));
          }))),
          stream_(value_or_exit(log_.add_stream("floor", Writers::one))),
          service_(value_or_exit(log_.add_service("floor", "values"))) {}

    void log(const Message& message) {
        const size_t bytes = message.kind == Kind::commit ? sizeof(uint64_t) : sizeof message;
        last_ = value_or_exit(stream_.append({reinterpret_cast<const std::byte*>(&message), bytes},
                                             {.durability = Durability::lazy}));
    }
    void force() {
        constexpr uint64_t kReleaseBytes = 4 << 20;
        value_or_exit(stream_.force(last_));
        if (last_.value - released_.value < kReleaseBytes) return;
        value_or_exit(log_.release(service_, released_ = last_));
    }
    void apply(uint32_t key, const std::array<char, kValueBytes>& value) { values_[key] = value; }

  private:
    Log log_;
    Stream stream_;
    ServiceId service_;
    Lsn last_, released_;
    std::unordered_map<uint32_t, std::array<char, kValueBytes>> values_;
};

[[noreturn]] void serve_floor(Wire wire, Store store) {
    std::vector<Message> votes;
    for (bool rests = true;;) {
        if (std::exchange(rests, false)) wire.rest();
        for (const Message& message : wire.receive()) {
            rests = message.kind == Kind::rest;
            if (!rests) store.log(message);
            if (message.kind == Kind::commit) store.apply(message.key, message.value);
            if (message.kind != Kind::commit) votes.push_back({Kind::vote, message.key});
        }
        if (!votes.empty()) store.force();
        wire.send(votes);
    }
}

Ring* shared_ring(const Shape& shape) {
    if (shape.link != Link::shared_memory) return nullptr;
    return new (::mmap(nullptr, sizeof(Ring), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
                       -1, 0)) Ring;
}

class Floor final : public Contender {
  public:
    Floor(const Shape& shape, std::filesystem::path folder)
        : shape_(shape), folder_(std::move(folder)), server_([this](const bench::Channel&) {
              serve_floor({sockets_[1], to_client_, to_server_, !shape_.is_on_disk},
                          Store(folder_ / "server", shape_));
          }) {}

    void connect() override { store_.emplace(folder_ / "client", shape_); }

    void run(uint32_t transfers) override {
        const uint32_t total = transfers * shape_.clients;
        // With two halves in flight, the ends work at the same time.
        const uint32_t batch = std::max(shape_.clients / 2, 1U);
        std::vector<Message> out;
        wire_.wake();
        for (uint32_t begun = 0, done = 0; done < total;) {
            while (begun < total && begun - done < shape_.clients) {
                store_->log(out.emplace_back(
                    Message{Kind::prepare, begun++ % (kKeysPerClient * shape_.clients)}));
                if (!shape_.is_on_disk && begun % batch == 0) wire_.send(out);
            }
            if (!out.empty()) wire_.send(out);
            for (const Message& vote : wire_.receive()) {
                store_->log(out.emplace_back(Message{Kind::commit, vote.key}));
                store_->apply(vote.key, vote.value);
                ++done;
            }
            store_->force();
        }
        out.push_back({Kind::rest});
        wire_.send(out);
        wire_.receive();
    }

  private:
    const Shape shape_;
    const std::filesystem::path folder_;
    const std::array<int, 2> sockets_ = bench::connected_sockets();
    Ring *const to_server_ = shared_ring(shape_), *const to_client_ = shared_ring(shape_);
    Wire wire_{sockets_[0], to_server_, to_client_, !shape_.is_on_disk};
    const bench::Child server_;
    std::optional<Store> store_;
};

}  // namespace

std::unique_ptr<Contender> make_floor(const Shape& shape, const std::filesystem::path& folder) {
    return std::make_unique<Floor>(shape, folder);
}

}  // namespace cinnabar::transfer_bench
