// Files that change together or not at all, here and at its mirrors, whichever process crashes.
// TransactionalFiles does the locking, logging and recovery.
//
//   file_server NODE FOLDER ADDRESS [MIRROR ...]      its pool is FOLDER.pool
//
// With CINNABAR_METRICS=HOST:PORT in the environment, it serves Prometheus metrics there.
#include <cinnabar/files.hpp>
#include <cinnabar/grpc.hpp>
#include <cinnabar/metrics.hpp>
#include <cstdio>
#include <cstdlib>
#include <mutex>
#include <set>

#include "file_server_upgrade.hpp"
#include "files.grpc.pb.h"
#include "security.hpp"

using namespace cinnabar;  // NOLINT(google-build-using-namespace): as in the other servers.
namespace fs = std::filesystem;

class Files final : public files::Files::Service {
  public:
    Files(const fs::path& path, std::vector<std::string> others)
        : folder("folder", path), old(path), mirrors(std::move(others)) {}

    grpc::Status Write(grpc::ServerContext* context, const files::File* file,
                       files::Written* written) override {
        const auto tid = node->current(*context);
        if (!tid) return status_of(tid.error());
        const std::string& name = file->name();
        if (name.starts_with('.') || name.starts_with("cinnabar.") || name.find('/') != name.npos)
            return {grpc::ABORTED, "invalid file name '" + name + "'"};
        if (old.is_in_doubt(name))
            return {grpc::ABORTED, "'" + name + "' is being written: try again later"};
        if (const std::lock_guard guard(mutex_); !writing_.emplace(*tid, name).second)
            return {grpc::ABORTED, "'" + name + "' is being written: do the mirrors form a cycle?"};
        grpc::Status status = write_everywhere(*tid, *file, written);
        const std::lock_guard guard(mutex_);
        writing_.erase({*tid, name});
        return status;
    }

    TransactionalFiles folder;
    OldTransactions old;
    const std::vector<std::string> mirrors;
    GrpcNode* node = nullptr;

  private:
    grpc::Status write_everywhere(const Tid& tid, const files::File& file,
                                  files::Written* written) {
        const auto done = folder.write(tid, file.name(), file.content());
        if (!done) return status_of(done.error());
        const Attachment attached(tid);  // the mirrors take part by being called
        for (const std::string& mirror : mirrors) {
            (void)node->wait_for(mirror, std::chrono::seconds(2));  // else the call says so
            grpc::ClientContext call;
            auto status = files::Files::NewStub(node->channel(mirror))->Write(&call, file, written);
            if (!status.ok()) return status;  // This dooms the transaction, which has written.
        }
        return grpc::Status::OK;
    }

    std::mutex mutex_;
    std::set<std::pair<Tid, std::string>> writing_;  // These are the calls in progress.
};

int main(int argc, char** argv) {
    const auto id = argc > 3 ? parse_node(argv[1]) : std::nullopt;
    if (!id) return std::puts("usage: file_server NODE FOLDER ADDRESS [MIRROR ...]"), 1;
    const std::string pool = std::string(argv[2]) + ".pool";
    const auto made = Log::create(pool, {.pool_bytes = 16 << 20, .segment_bytes = 256 << 10});
    if (!made && made.error().code != Errc::already_exists)
        return std::puts(made.error().message.c_str()), 1;
    std::error_code reported_at_open;
    fs::create_directory(argv[2], reported_at_open);
    Files files(argv[2], {argv + 4, argv + argc});
    NodeOptions options{.id = *id, .services = {&files.folder, &files.old}};
    options.on_alarm = [](const std::string& what) { std::fprintf(stderr, "%s\n", what.c_str()); };
    auto node = GrpcNode::open(pool, options, with_security({.peers = files.mirrors}));
    if (!node) return std::puts(node.error().message.c_str()), 1;
    files.node = node->get();
    const char* const scraped_at = std::getenv("CINNABAR_METRICS");
    const auto metrics = scraped_at == nullptr ? std::unique_ptr<MetricsServer>()
                                               : MetricsServer::open((*node)->node(), scraped_at);
    if (!metrics) return std::puts(metrics.error().message.c_str()), 1;
    grpc::ServerBuilder builder;
    builder.RegisterService(&files);
    const auto port = (*node)->serve(builder, argv[3]);
    if (!port) return std::puts(port.error().message.c_str()), 1;
    std::getchar();  // until a line is typed, or its input ends
    (void)(*node)->node().drain(std::chrono::seconds(5));
}
