#include "ipc/etcd/registration.hpp"

namespace cinnabar::ipc {

// A crash can leave a superseded record beside the last one.
Result<node::Registration> read_registration(node::NodeLog& log) {
    const auto records = log.metadata(node::kRegistration);
    if (records.empty()) return node::Registration{};
    const auto& [lsn, payload] = *records.rbegin();
    if (const auto registration = node::decode_registration(payload)) return *registration;
    return fail(node::not_of_a_node(lsn, "is not a registration"));
}

Result<void> write_registration(node::NodeLog& log, const node::Registration& registration) {
    if (!log.has_pool()) return {};
    const auto superseded = log.metadata(node::kRegistration);
    const auto added = log.add_metadata(node::kRegistration, node::encode(registration));
    if (!added) return fail(added.error());
    for (const auto& [lsn, payload] : superseded) log.drop_metadata(lsn);
    return {};
}

// The pool keeps its token, by which the register recognises it if it returns.
Result<void> leave_register(node::NodeLog& log, bool is_restored) {
    const auto registration = read_registration(log);
    if (!registration) return fail(registration.error());
    if (registration->register_id == 0) return {};
    if (!is_restored)
        return fail(Errc::invalid_argument,
                    "node " + text_of(log.pool().life().node) +
                        " has stored its decisions in etcd, so its log lacks them: configure etcd "
                        "again, or open the node once as restored to go on without it");
    return write_registration(log, {.pool_token = registration->pool_token});
}

}  // namespace cinnabar::ipc
