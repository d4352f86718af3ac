// The participants' access to the log: they append records, and read them back to undo a
// transaction. Nothing here steps the state machine.
//
// Has no state of its own: a transaction's records are listed in its branch. The caller must not
// hold the node's mutex. Every method but append() takes that of the transaction's shard.
#pragma once

#include <cstdint>
#include <functional>

#include "cinnabar/node.hpp"
#include "node/log/node_log.hpp"
#include "node/participants/participants.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

class ParticipantLog {
  public:
    ParticipantLog(NodeMutex& mutex, TransactionTable& table, NodeLog& log,
                   const Participants& participants)
        : mutex_(mutex), table_(table), log_(log), participants_(participants) {}

    // These implement Work::append, Question::append, Question::attach, Service::last_record and
    // Service::read_back.
    Result<Lsn> append(const Tid& tid, ServiceId service, Bytes record, uint16_t kind);
    Result<Lsn> append_before_vote(const Tid& tid, ServiceId service, uint32_t request,
                                   Bytes record, uint16_t kind);
    Result<void> attach(const Tid& tid, ServiceId service, uint32_t request,
                        std::span<const Bytes> records, uint16_t kind);
    std::optional<Lsn> last_record(const Tid& tid, ServiceId service);
    Result<void> read_back(const Tid& tid, ServiceId service,
                           const std::function<void(const Written&)>& visit);

  private:
    Result<void> check(ServiceId service, uint16_t kind) const;

    NodeMutex& mutex_;
    TransactionTable& table_;
    NodeLog& log_;
    const Participants& participants_;
};

}  // namespace cinnabar::node
