// A host loads plug-ins that have copies of the library, and unloads them in every order.
#include <dlfcn.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <new>
#include <sstream>
#include <thread>

namespace {

namespace fs = std::filesystem;

struct HostsHandlerRan : std::bad_alloc {};
void hosts_handler() {
    throw HostsHandlerRan();
}

void allocate_too_much() {
    void* volatile memory = ::operator new (size_t{1} << 60);
    ::operator delete(memory);
}

size_t entries_of(const char* folder) {
    return static_cast<size_t>(std::distance(fs::directory_iterator(folder), {}));
}

std::string mappings() {
    std::ostringstream text;
    text << std::ifstream("/proc/self/maps").rdbuf();
    return text.str();
}

class Plugins : public testing::Test {
  protected:
    void SetUp() override {
        std::string name = fs::temp_directory_path() / "cinnabar-test.XXXXXX";
        ASSERT_NE(::mkdtemp(name.data()), nullptr);
        folder_ = name;
    }
    void TearDown() override { fs::remove_all(folder_); }

    fs::path file_of(size_t plugin) const { return folder_ / (std::to_string(plugin) + ".so"); }

    // A thread that has used a plug-in must end before that is unloaded.
    void* load_and_use(size_t plugin) const {
        const fs::path built = fs::read_symlink("/proc/self/exe").parent_path();
        fs::copy(built / "libhidden_plugin.so", file_of(plugin), fs::copy_options::skip_existing);
        void* const handle = ::dlopen(file_of(plugin).c_str(), RTLD_NOW);
        if (handle == nullptr) throw std::runtime_error(::dlerror());
        const auto append_to =
            reinterpret_cast<bool (*)(const char*)>(::dlsym(handle, "append_to"));
        std::thread([&] { EXPECT_TRUE(append_to((folder_ / "pool").c_str())); }).join();
        fs::remove(folder_ / "pool");
        return handle;
    }

    fs::path folder_;
};

TEST_F(Plugins, LeaveNothingInTheirHost) {
    std::set_new_handler(hosts_handler);
    const size_t descriptors = entries_of("/proc/self/fd");
    std::array<size_t, 3> order = {0, 1, 2};
    do {
        const std::array handles = {load_and_use(0), load_and_use(1), load_and_use(2)};
        EXPECT_NE(std::get_new_handler(), hosts_handler);
        for (const size_t plugin : order) {
            ASSERT_EQ(::dlclose(handles.at(plugin)), 0);
            EXPECT_EQ(mappings().find(file_of(plugin).native()), std::string::npos);
            EXPECT_THROW(allocate_too_much(), HostsHandlerRan);
        }
        EXPECT_EQ(std::get_new_handler(), hosts_handler);
    } while (std::ranges::next_permutation(order).found);
    EXPECT_EQ(entries_of("/proc/self/fd"), descriptors);
    EXPECT_EXIT(::_exit(0), testing::ExitedWithCode(0), "");  // No handler of fork is left.
    std::set_new_handler(nullptr);
}

}  // namespace
