// load_grpc() for the shared libraries. GRPC_PLUGIN is a path from the library's own folder.
#include <dlfcn.h>

#include <array>
#include <climits>

#include "ipc/grpc_module.hpp"

namespace cinnabar::ipc {

// The loader remembers an absolute folder, even if the library was found by a relative path.
Result<const GrpcModule*> load_grpc() {
    static constexpr char kInThisLibrary = 0;
    Dl_info unused = {};
    void* self = nullptr;
    std::array<char, PATH_MAX> folder = {};
    void* plugin = nullptr;
    if (::dladdr1(&kInThisLibrary, &unused, &self, RTLD_DL_LINKMAP) != 0 &&
        ::dlinfo(self, RTLD_DI_ORIGIN, folder.data()) == 0)
        plugin = ::dlopen((folder.data() + std::string("/" GRPC_PLUGIN)).c_str(), RTLD_NOW);
    if (void* const entry = plugin != nullptr ? ::dlsym(plugin, "cinnabar_grpc_module") : nullptr)
        return reinterpret_cast<decltype(&cinnabar_grpc_module)>(entry)();
    const char* const why = ::dlerror();  // NOLINT(concurrency-mt-unsafe)
    return fail(Errc::unsupported_version,
                "cannot load gRPC, which etcd and addresses without tcp://, ipc:// or ucx:// "
                "need (" +
                    std::string(why != nullptr ? why : GRPC_PLUGIN) +
                    "): install a build with libgrpc++-dev");
}

}  // namespace cinnabar::ipc
