// Adds a user to two files and gives it a directory: all three change, or none does.
//
//   add_user FOLDER NAME      Its pool is FOLDER.pool.
#include <cinnabar/files.hpp>
#include <cinnabar/retry.hpp>
#include <cstdio>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

Result<void> add_user(const std::string& folder, const std::string& user) {
    auto created = Log::create(folder + ".pool", {.pool_bytes = 16 << 20});
    if (!created && created.error().code != Errc::already_exists) return created;

    TransactionalFiles files("files", folder);
    const auto node = Node::open(folder + ".pool", {.services = {&files}});
    if (!node) return fail(node.error());
    return run_transaction(**node, [&](const Tid& tid) {
        const auto append_to = [&](const char* path) {
            return files.read_for_update(tid, path).and_then([&](const std::string& lines) {
                return files.write(tid, path, lines + user + "\n");
            });
        };
        return append_to("users")
            .and_then([&] { return append_to("groups"); })
            .and_then([&] { return files.make_directory(tid, "home/" + user); })
            .and_then([&] { return files.defer(tid, [&] { std::puts("added"); }); });
    });
}

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    if (argc != 3) return std::fputs("usage: add_user FOLDER NAME\n", stderr), 1;
    const Result<void> done = add_user(argv[1], argv[2]);
    if (!done) return std::fprintf(stderr, "%s\n", done.error().message.c_str()), 1;
}
