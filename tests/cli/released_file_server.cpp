// The example file server of release 0.1.0. It writes the pools that file_server_upgrade_test.py
// opens, so its code never changes.
//
//   file_server NODE FOLDER ADDRESS [MIRROR ...]      its pool is FOLDER.pool
#include <fcntl.h>
#include <unistd.h>

#include <cinnabar/grpc.hpp>
#include <cstdio>
#include <fstream>
#include <mutex>

#include "files.grpc.pb.h"

using namespace cinnabar;
namespace fs = std::filesystem;

bool make_durable(const fs::path& path) {
    const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    const bool is_done = ::fsync(descriptor) == 0;
    ::close(descriptor);
    return is_done;
}

class Folder final : public Service {
  public:
    explicit Folder(fs::path path)
        : Service("files", ServiceClass::two_phase, Keeps::records), path_(std::move(path)) {}

    Result<void> write(Node& node, const Tid& tid, const std::string& name,
                       const std::string& content) {
        if (name.empty() || name.size() > 200 || name.starts_with('.') ||
            name.starts_with("cinnabar.") || name.find('/') != name.npos ||
            name.find('\0') != name.npos || fs::is_directory(path_ / name))
            return fail(Errc::invalid_argument, "no file can be named '" + name + "'");
        auto work = enter(tid);
        if (!work) return fail(work.error());
        const auto draft = Breadcrumbs(node, tid).temporary_file(path_);
        if (!draft) return fail(draft.error());
        if (!(std::ofstream(draft->what) << content << std::flush) || !make_durable(draft->what) ||
            !make_durable(path_))
            return fail(Errc::io, "cannot write '" + draft->what + "'");
        std::lock_guard lock(mutex_);
        if (drafts_.contains(name))
            return fail(Errc::locked, "'" + name + "' is being written: try again later");
        const std::string record = name + draft->what;  // which begins with '/'
        const auto lsn = work->append(std::as_bytes(std::span(record)));
        if (!lsn) return fail(lsn.error());
        drafts_[name] = {tid, draft->what};
        return {};
    }

    // A mirror lacks the file: whatever the client does now, nothing commits.
    void doom(const Tid& tid) {
        if (auto work = enter(tid)) work->doom();
    }

    // What has committed stands in the folder: the checkpoint has no state.
    void release_log() {
        std::lock_guard lock(mutex_);
        std::vector<Tid> open;
        for (const auto& [name, draft] : drafts_) open.push_back(draft.tid);
        (void)checkpoint({}, open);  // if it fails, writers hear that the log is full
    }

  private:
    struct Draft {
        Tid tid;
        fs::path path;
    };

    Result<void> recover(Replay& replay) override {
        for (;;) {
            const auto next = replay.next();
            if (!next) return fail(next.error());
            if (!*next) return {};
            const Written& written = **next;
            const std::string record(reinterpret_cast<const char*>(written.payload.data()),
                                     written.payload.size());
            const std::string name = record.substr(0, record.find('/'));
            const fs::path draft = record.substr(name.size());
            if (written.outcome == Outcome::committed) publish(name, draft);
            if (written.outcome == Outcome::undecided) drafts_[name] = {written.tid, draft};
        }
    }

    void end(const Tid& tid, Ending how) override {
        std::lock_guard lock(mutex_);
        for (const auto& [name, draft] : drafts_)
            if (draft.tid == tid && how == Ending::committed) publish(name, draft.path);
        std::erase_if(drafts_, [&](const auto& one) { return one.second.tid == tid; });
    }

    // Perhaps for the second time. A commit cannot be refused any more: the next life tries again.
    void publish(const std::string& name, const fs::path& draft) const {
        if ((::rename(draft.c_str(), (path_ / name).c_str()) == 0 || errno == ENOENT) &&
            make_durable(path_))
            return;
        std::perror(name.c_str());
        std::_Exit(1);
    }

    const fs::path path_;
    std::mutex mutex_;
    std::map<std::string, Draft> drafts_;  // by the name that each will have; also its lock
};

class Files final : public files::Files::Service {
  public:
    Files(const fs::path& path, std::vector<std::string> others)
        : folder(path), mirrors(std::move(others)) {}

    grpc::Status Write(grpc::ServerContext* context, const files::File* file,
                       files::Written* written) override {
        const auto tid = node->current(*context);
        if (!tid) return status_of(tid.error());
        const auto done = folder.write(node->node(), *tid, file->name(), file->content());
        if (!done) return status_of(done.error());
        const Attachment attached(*tid);  // the mirrors take part by being called
        for (const std::string& mirror : mirrors) {
            (void)node->wait_for(mirror, std::chrono::seconds(2));  // else the call says so
            grpc::ClientContext call;
            auto status =
                files::Files::NewStub(node->channel(mirror))->Write(&call, *file, written);
            if (!status.ok()) return folder.doom(*tid), status;
        }
        return grpc::Status::OK;
    }

    Folder folder;
    const std::vector<std::string> mirrors;
    GrpcNode* node = nullptr;
};

int main(int argc, char** argv) {
    const auto id = argc > 3 ? parse_node(argv[1]) : std::nullopt;
    if (!id) return std::puts("usage: file_server NODE FOLDER ADDRESS [MIRROR ...]"), 1;
    const std::string pool = std::string(argv[2]) + ".pool";
    const auto made = Log::create(pool, {.pool_bytes = 16 << 20, .segment_bytes = 256 << 10});
    if (!made && made.error().code != Errc::already_exists)
        return std::puts(made.error().message.c_str()), 1;
    fs::create_directory(argv[2]);
    Files files(argv[2], {argv + 4, argv + argc});
    NodeOptions options{.id = *id, .services = {&files.folder}};
    options.log.low_space_segments = 16;
    options.log.on_low_space = [&](const LowSpace&) { files.folder.release_log(); };
    options.on_alarm = [](const std::string& what) { std::fprintf(stderr, "%s\n", what.c_str()); };
    auto node = GrpcNode::open(pool, options, {.peers = files.mirrors, .plain_text = true});
    if (!node) return std::puts(node.error().message.c_str()), 1;
    files.node = node->get();
    grpc::ServerBuilder builder;
    builder.RegisterService(&files);
    const auto port = (*node)->serve(builder, argv[3]);
    if (!port) return std::puts(port.error().message.c_str()), 1;
    std::getchar();  // until a line is typed, or its input ends
    (void)(*node)->node().drain(std::chrono::seconds(5));
}
