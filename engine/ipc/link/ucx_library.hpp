// UCX is loaded when a node first needs it, and not linked, because loading it changes the process.
// With its default settings it catches SIGHUP, SIGSEGV, SIGBUS, SIGILL and SIGFPE, overwrites the
// code of mmap and its relatives in the C library, and writes its messages to stdout.
#pragma once

#include <ucp/api/ucp.h>

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

// The functions of the same names, with the prefix ucp_ or ucs_.
struct UcxLibrary {
    // Loads it once, with settings that prevent those changes. The program's own UCX_ variables
    // take precedence, and a UCX that it has loaded before stays as it is. The drivers of network
    // devices are loaded only if the first call asks for them. Errors: invalid_argument.
    static Result<const UcxLibrary*> load(bool with_network_drivers);

    decltype(&ucp_config_read) config_read = nullptr;
    decltype(&ucp_config_modify) config_modify = nullptr;
    decltype(&ucp_config_release) config_release = nullptr;
    decltype(&ucp_init_version) init_version = nullptr;
    decltype(&ucp_cleanup) cleanup = nullptr;
    decltype(&ucp_worker_create) worker_create = nullptr;
    decltype(&ucp_worker_destroy) worker_destroy = nullptr;
    decltype(&ucp_worker_get_address) worker_get_address = nullptr;
    decltype(&ucp_worker_release_address) worker_release_address = nullptr;
    decltype(&ucp_worker_progress) worker_progress = nullptr;
    decltype(&ucp_worker_arm) worker_arm = nullptr;
    decltype(&ucp_ep_create) ep_create = nullptr;
    decltype(&ucp_request_cancel) request_cancel = nullptr;
    decltype(&ucp_tag_send_nbx) tag_send_nbx = nullptr;
    decltype(&ucp_tag_recv_nbx) tag_recv_nbx = nullptr;
    decltype(&ucp_tag_recv_request_test) tag_recv_request_test = nullptr;
    decltype(&ucp_request_check_status) request_check_status = nullptr;
    decltype(&ucp_request_free) request_free = nullptr;
    decltype(&ucs_status_string) status_string = nullptr;
};

}  // namespace cinnabar::ipc
