// What the banks on cinnabar share: a customer's row, the bytes of messages, and the client of two
// nodes.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "cinnabar/locks.hpp"
#include "nodes/rig.hpp"
#include "smallbank/bank.hpp"

namespace cinnabar::bench::smallbank {

template <class T>
std::string packed(const T& value) {
    return {reinterpret_cast<const char*>(&value), sizeof value};
}
template <class T>
T unpacked(std::string_view bytes) {
    T value = {};
    bytes.copy(reinterpret_cast<char*>(&value), sizeof value);
    return value;
}

struct Customer {
    int64_t savings = kFirstBalance, checking = kFirstBalance;

    int64_t total() const { return savings + checking; }
    // As Bank::run, without the payee.
    int64_t run(const Request& request) {
        const int64_t before = total(), amount = request.amount;
        switch (request.procedure) {
            case Procedure::balance: return before;
            case Procedure::deposit_checking: checking += amount; break;
            case Procedure::transact_savings: savings += amount; break;
            case Procedure::write_check: checking -= before < amount ? amount + 1 : amount; break;
            case Procedure::send_payment: checking -= checking < amount ? 0 : amount; break;
            case Procedure::amalgamate: savings = checking = 0; break;
        }
        return total() - before;
    }
};

inline LockMode lock_mode_for(const Request& request) {
    return request.procedure == Procedure::balance ? LockMode::shared : LockMode::exclusive;
}

// Returns the payee's part of a request that has changed the customer's total so much.
inline Request deposit_for(const Request& request, int64_t change) {
    return {Procedure::deposit_checking, request.payee, 0, -change};
}

// Registers the handler "connect", which sets `other`, and sends the node's address to the parent.
void begin_serving(RpcNode& node, std::string& other, const Member& member, const Channel& parent);

// It is the body of a shard's process, with so many customers. It registers the handlers "run",
// which takes a Request, and "totals", and then calls begin_serving().
using ServeShard = std::function<void(uint32_t customers, const Member&, const Channel& parent)>;

std::unique_ptr<Bank> make_bank_of_nodes(const BankOptions& options, const std::string& folder,
                                         const ServeShard& serve);

}  // namespace cinnabar::bench::smallbank
