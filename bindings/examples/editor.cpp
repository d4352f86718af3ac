// Opens a window, and saves a line as a file at each of some servers, in one transaction. It leaves
// the coordination to a server. Its pool is for its own breadcrumb, a scratch file: if it is
// killed, that goes when it is started again. It is node 100: so there is one editor, with one
// pool.
//
//   editor NAME COORDINATOR WINDOWS FILES ...     the text is its first line; a second one commits
#include <cinnabar/grpc.hpp>
#include <fstream>
#include <iostream>

#include "files.grpc.pb.h"
#include "security.hpp"
#include "windows.grpc.pb.h"

using namespace cinnabar;

int failed(const std::string& why) {
    std::cout << why << std::endl;
    return 1;
}

grpc::Status show(const std::shared_ptr<grpc::Channel>& screen, const std::string& title) {
    grpc::ClientContext context;
    windows::Window window;
    window.set_title(title);
    windows::Opened opened;
    return windows::Windows::NewStub(screen)->Open(&context, window, &opened);
}

// A failure does not end the transaction: it can still be reported.
grpc::Status save(GrpcNode& node, const files::File& file, std::span<const std::string> servers) {
    const auto screen = node.channel(servers[0]);
    auto status = show(screen, file.name());
    for (size_t i = 1; status.ok() && i < servers.size(); ++i) {
        grpc::ClientContext call;
        files::Written written;
        status = files::Files::NewStub(node.channel(servers[i]))->Write(&call, file, &written);
        if (!status.ok()) show(screen, "not saved at " + servers[i]);
    }
    return status;
}

int main(int argc, char** argv) {
    if (argc < 5) return failed("usage: editor NAME COORDINATOR WINDOWS FILES ...");
    const std::vector<std::string> peers(argv + 2, argv + argc);
    const auto made =
        Log::create("editor.pool", {.pool_bytes = 16 << 20, .segment_bytes = 256 << 10});
    if (!made && made.error().code != Errc::already_exists) return failed(made.error().message);
    auto node = GrpcNode::open("editor.pool", {.id = {100}},
                               with_security({.peers = peers, .can_coordinate = false}));
    if (!node) return failed(node.error().message);
    files::File file;
    file.set_name(argv[1]);
    if (!std::getline(std::cin, *file.mutable_content())) return 0;
    file.mutable_content()->push_back('\n');
    for (const std::string& peer : peers)
        if (const auto there = (*node)->wait_for(peer, std::chrono::seconds(10)); !there)
            return failed(there.error().message);

    auto edit = (*node)->begin_at(peers[0], std::chrono::hours(1));
    if (!edit) return failed(edit.error().message);
    const auto scratch = Breadcrumbs((*node)->node(), edit->tid()).temporary_file(".");
    if (!scratch) return failed(scratch.error().message);
    std::ofstream(scratch->what) << file.content();
    const Attachment attached(edit->tid());
    if (const auto status = save(**node, file, std::span(peers).subspan(1)); !status.ok())
        return failed(status.error_message());
    std::cout << text_of(edit->tid()) << " is written; press Enter to commit it" << std::endl;
    if (std::cin.get() == EOF) return failed("aborted");
    if (const auto done = edit->commit(); !done) return failed(done.error().message);
    std::cout << "committed" << std::endl;
}
