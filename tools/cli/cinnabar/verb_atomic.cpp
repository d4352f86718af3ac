// cinnabar atomic DIR -- COMMAND: commits all of a command's changes to a folder, or none.
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <memory>

#include "atomic/view_changes.hpp"
#include "atomic/view_limits.hpp"
#include "base/escape.hpp"
#include "os/interruption.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

// The folder with a node of its own. The pool is in the staging directory, and stays there only
// while it may be needed to finish a commit.
class AtomicFolder {
  public:
    explicit AtomicFolder(const std::filesystem::path& folder)
        : folder_(folder),
          area_(folder / TransactionalFiles::kStagingName),
          files_("atomic", folder) {}
    AtomicFolder(const AtomicFolder&) = delete;
    ~AtomicFolder() {
        if (lock_ < 0) return;
        const bool was_open = node_ != nullptr;
        node_.reset();
        if (was_open ? !has_staged_transaction() : !had_pool_) ::unlink(pool().c_str());
        // The directory may be that of a running program, which has kept the node from opening.
        if (was_open || !had_area_) keeping_time([&] { return ::rmdir(area_.c_str()); });
        ::close(lock_);
    }

    // Finishes an interrupted commit.
    Result<void> open() {
        const int opened = ::open(folder_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (opened < 0) return refusal("cannot open");
        if (::flock(opened, LOCK_EX | LOCK_NB) != 0) {
            ::close(opened);
            return fail(Errc::locked, "'" + folder_.string() + "' is in use by another cinnabar " +
                                          "atomic: try again when that has ended");
        }
        lock_ = opened;
        had_area_ = !keeping_time([&] { return ::mkdir(area_.c_str(), 0700); });
        if (had_area_ && errno != EEXIST) return refusal("cannot write to");
        if (std::filesystem::is_symlink(area_))
            return fail(Errc::invalid_argument, "'" + area_.string() + "' is a link: remove it");
        if (::access(area_.c_str(), R_OK | W_OK | X_OK) != 0)
            return fail(Errc::permission,
                        "'" + area_.string() +
                            "' is not accessible; if the run of "
                            "another user was interrupted, use --recover as that user or as root");
        // A run that was killed while it created the pool has left a draft. The library would keep
        // it if another process has got that run's PID, but here the lock proves that it is unused.
        for (const auto& entry : std::filesystem::directory_iterator(area_))
            if (entry.path().filename().string().starts_with("cinnabar-creating."))
                ::unlink(entry.path().c_str());
        had_pool_ = std::filesystem::exists(pool());
        if (!had_pool_)
            if (auto made = Log::create(pool(), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10});
                !made)
                return made;
        return Node::open(pool(), {.deadline = std::chrono::hours(24 * 365),
                                   .services = {&files_},
                                   .on_alarm = [](const std::string& what) { say(what); }})
            .map([this](std::unique_ptr<Node> node) { node_ = std::move(node); });
    }

    bool was_interrupted() const { return had_pool_; }
    Node& node() { return *node_; }
    TransactionalFiles& files() { return files_; }

  private:
    std::filesystem::path pool() const { return area_ / "atomic.pool"; }
    // The staging directory comes and goes without changing the folder's modification time.
    template <class Change>
    bool keeping_time(const Change& change) const {
        struct stat before = {};
        if (::fstat(lock_, &before) != 0 || change() != 0) return false;
        const timespec times[] = {{0, UTIME_OMIT}, before.st_mtim};
        ::futimens(lock_, times);
        return true;
    }
    bool has_staged_transaction() const {
        std::error_code error;
        for (std::filesystem::directory_iterator entry(area_, error), end; !error && entry != end;
             entry.increment(error))
            if (entry->path().filename() != "view" && entry->is_directory(error)) return true;
        return static_cast<bool>(error);
    }
    tl::unexpected<Error> refusal(const std::string& what) const {
        const int number = errno;
        return fail(Errc::io, what + " '" + folder_.string() + "': " + std::strerror(number));
    }

    const std::filesystem::path folder_, area_;
    TransactionalFiles files_;
    std::unique_ptr<Node> node_;
    int lock_ = -1;
    bool had_area_ = true, had_pool_ = true;
};

struct Atomic {
    std::string folder;
    std::vector<std::string> command;
    bool dry_run = false, recover = false, copy = false, overlay = false, json = false;
    bool allow_unmounted = false;

    ExitCode run() const {
        if (recover == !command.empty())
            return end_with(Error{Errc::invalid_argument,
                                  "give either a command after '--', or --recover",
                                  {},
                                  {}},
                            json);
        const os::Interruption interruption;
        std::signal(SIGCHLD, SIG_DFL);  // If it is ignored, the command's status is lost.
        Json out = document();
        Result<void> done;
        try {
            done = run_in(std::filesystem::canonical(folder), out);
        } catch (const Error& error) {
            done = fail(error);
        } catch (const std::filesystem::filesystem_error& error) {
            done = fail(Errc::io, "'" + error.path1().string() + "': " + error.code().message());
        }
        if (!done) return end_with(done.error(), json, out);
        if (json) put_json(out);
        return end_with(ExitCode::ok, json);
    }

    Result<void> run_in(const std::filesystem::path& real, Json& out) const {
        AtomicFolder opened(real);
        if (auto done = opened.open(); !done) return done;
        out["recovered"] = opened.was_interrupted();
        out["committed"] = false;
        if (opened.was_interrupted())
            say("an earlier run was interrupted; the folder now has all of its changes or none");
        PrivateView view(real, [](const std::string& message) { say(message); });
        if (recover) return {};

        using Kind = PrivateView::Kind;
        std::optional<Kind> first;
        if (copy || overlay) first = copy ? Kind::mounted_copy : Kind::overlay;
        const Result<int> ran = caught([&] {
            return view.run(command, {first, allow_unmounted, json || dry_run});
        });
        if (ran) out["view"] = name_of(view.kind());
        if (const auto changed = view.changed_originals(); !changed.empty()) {
            if (!ran) say(ran.error().message);
            out["changed_outside"] = changed;
            return refuse(ran.value_or(0), out,
                          "the private view was dropped, but the command or another program has "
                          "changed the folder itself, which cannot be undone: check " +
                              some_of(changed));
        }
        if (!ran) return fail(ran.error());
        if (*ran != 0 || os::Interruption::has_come()) return refuse(*ran, out);

        Transaction transaction = opened.node().begin();
        const auto changes = transfer_changes(view, opened.files(), transaction.tid());
        out["changes"] = Json::array();
        for (const FileChange& change : changes) {
            out["changes"].push_back({{"change", change.what}, {"path", change.path}});
            if (dry_run && !json) put_line(change.what + (" " + inert(change.path)));
        }
        if (dry_run) return {};
        if (os::Interruption::has_come()) return refuse(0, out);
        if (auto done = transaction.commit(); !done) return done;
        out["committed"] = true;
        if (auto done = opened.files().finish_commits(); !done)
            return fail(done.error().code, done.error().message + "; fix that, and use --recover");
        if (!json) say("committed " + count_text(changes.size(), "change"));
        return {};
    }

    static tl::unexpected<Error> refuse(int status, Json& out,
                                        const std::string& effect = "nothing was committed") {
        std::string why = os::Interruption::has_come() ? os::Interruption::text() : "";
        if (WIFSIGNALED(status))
            why = std::string("the command was killed (") + ::strsignal(WTERMSIG(status)) + ")";
        else if (status != 0)
            why = "the command exited with " + std::to_string(WEXITSTATUS(status));
        if (WIFEXITED(status)) out["exit_code"] = WEXITSTATUS(status);
        return fail(Errc::aborted, why.empty() ? effect : why + "; " + effect);
    }
};

}  // namespace

void add_atomic(CLI::App& program, Chosen& chosen, int& argc, char** argv) {
    auto* app = program.add_subcommand(
        "atomic", "Run a command, and keep its changes to a folder only if it succeeds");
    auto verb = std::make_shared<Atomic>();
    app->add_option("dir", verb->folder, "The folder")->type_name("PATH")->required();
    app->footer("The command follows '--': cinnabar atomic DIR -- make install");
    // The parser must not see the command, because it would split a word such as "[a,b]".
    char** const dashes = std::find(argv, argv + argc, std::string_view("--"));
    if (dashes != argv + argc && std::string_view(argv[1]) == "atomic") {
        verb->command.assign(dashes + 1, argv + argc);
        argc = static_cast<int>(dashes - argv);
    }
    auto* dry_run =
        app->add_flag("--dry-run", verb->dry_run, "List the changes, and do not commit them");
    app->add_flag("--recover", verb->recover, "Only finish or undo an interrupted run")
        ->excludes(dry_run);
    auto* copy = app->add_flag("--copy", verb->copy,
                               "Give the command a copy of the folder, not an overlay");
    app->add_flag("--overlay", verb->overlay, "Prefer an overlay even where a copy is more exact")
        ->excludes(copy);
    app->add_flag("--allow-unmounted", verb->allow_unmounted,
                  "Where no view can be mounted, run the command in a copy at $CINNABAR_VIEW; the "
                  "folder's own path then leads to the real files");
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool
