#include "ipc/link/ucx_library.hpp"

#include <dlfcn.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <string>
#include <utility>
#include <vector>

#include "os/sandbox.hpp"

namespace cinnabar::ipc {

namespace {

// UCX reads these settings while it is being loaded, and only from the environment. setenv() could
// free memory that another thread is reading. So `environ` points to a longer copy meanwhile, which
// is never freed.
void* open_with_settings(bool with_network_drivers) {
    static auto& variables = *new std::vector<const char*>;
    for (char** variable = environ; variable != nullptr && *variable != nullptr; ++variable)
        variables.push_back(*variable);
    variables.insert(variables.end(),
                     {"UCX_ERROR_SIGNALS=", "UCX_DEBUG_SIGNO=0", "UCX_MEM_EVENTS=no",
                      "UCX_MEM_MMAP_HOOK_MODE=none", "UCX_VFS_ENABLE=n", "UCX_LOG_FILE=stderr",
                      with_network_drivers ? "UCX_MODULES=ib" : "UCX_MODULES=none", nullptr});
    char** const original = std::exchange(environ, const_cast<char**>(variables.data()));
    void* const handle = ::dlopen("libucp.so.0", RTLD_NOW | RTLD_LOCAL);
    environ = original;
    return handle;
}

Result<UcxLibrary> find_functions(void* handle) {
    UcxLibrary ucx;
    bool has_all = handle != nullptr;
    const auto find = [&]<class Function>(Function& function, const char* name) {
        if (has_all) function = reinterpret_cast<Function>(::dlsym(handle, name));
        has_all = function != nullptr;
    };
    find(ucx.config_read, "ucp_config_read");
    find(ucx.config_modify, "ucp_config_modify");
    find(ucx.config_release, "ucp_config_release");
    find(ucx.init_version, "ucp_init_version");
    find(ucx.cleanup, "ucp_cleanup");
    find(ucx.worker_create, "ucp_worker_create");
    find(ucx.worker_destroy, "ucp_worker_destroy");
    find(ucx.worker_get_address, "ucp_worker_get_address");
    find(ucx.worker_release_address, "ucp_worker_release_address");
    find(ucx.worker_progress, "ucp_worker_progress");
    find(ucx.worker_arm, "ucp_worker_arm");
    find(ucx.ep_create, "ucp_ep_create");
    find(ucx.request_cancel, "ucp_request_cancel");
    find(ucx.tag_send_nbx, "ucp_tag_send_nbx");
    find(ucx.tag_recv_nbx, "ucp_tag_recv_nbx");
    find(ucx.tag_recv_request_test, "ucp_tag_recv_request_test");
    find(ucx.request_check_status, "ucp_request_check_status");
    find(ucx.request_free, "ucp_request_free");
    find(ucx.status_string, "ucs_status_string");
    if (has_all) return ucx;
    const char* const cause = ::dlerror();  // NOLINT(concurrency-mt-unsafe): it is per thread.
    return fail(Errc::invalid_argument, std::string("the UCX link cannot load its library (") +
                                            (cause != nullptr ? cause : "libucp.so.0") +
                                            "): install libucx0, or use tcp:// or ipc://");
}

// UCX 1.13 links libnuma, which makes this call while it is being loaded.
Result<UcxLibrary> load_once(bool with_network_drivers) {
    if (UCP_API_MINOR < 15 &&
        !os::survives_filter([] { ::syscall(SYS_set_mempolicy, 0, 0L, 0L); }, os::Need::essential))
        return fail(Errc::invalid_argument,
                    "loading UCX needs the system call set_mempolicy: add it to the service's "
                    "SystemCallFilter, or use tcp:// or ipc://; if the filter allows it, set "
                    "CINNABAR_PRIVILEGED_CALLS=1");
    return find_functions(open_with_settings(with_network_drivers));
}

}  // namespace

Result<const UcxLibrary*> UcxLibrary::load(bool with_network_drivers) {
    static const auto& loaded = *new Result<UcxLibrary>(load_once(with_network_drivers));
    if (!loaded) return fail(loaded.error());
    return &*loaded;
}

}  // namespace cinnabar::ipc
