// The master of a MapReduce word count. FOLDER/result gets what `sort | uniq -c` would print for
// the words of INPUT. Kill the master or its workers at any time, and start them again.
//
//   word_count_master INPUT FOLDER ADDRESS
//
// A task consumes the files of its directory, and adds files to those of later tasks. So it must
// take effect exactly once: its files, its "done" mark and its totals commit together.
#include <cinnabar/files.hpp>
#include <cinnabar/grpc.hpp>
#include <cinnabar/key_value_store.hpp>
#include <cinnabar/memory.hpp>
#include <condition_variable>
#include <fstream>
#include <iostream>
#include <thread>

#include "security.hpp"
#include "word_count.grpc.pb.h"

using cinnabar::Errc;
using cinnabar::Error;
using cinnabar::GrpcNode;
using cinnabar::Result;
using cinnabar::Tid;
using Names = std::vector<std::string>;

namespace {

template <class T>
T must(Result<T>&& result) {
    if (!result) throw Error(result.error());
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

void require(bool holds, const std::string& problem) {
    if (!holds) throw Error{Errc::invalid_argument, problem, {}, {}};
}

// Handing the task out again would not help if the system refuses it. An exit is as safe as a kill.
grpc::Status refusal(const Error& error) {
    for (const Errc lasting :
         {Errc::already_exists, Errc::disk_full, Errc::permission, Errc::io, Errc::failed})
        if (error.code == lasting) std::cerr << error.message << '\n', std::_Exit(1);
    return status_of(error);
}

struct Totals {
    uint64_t tasks = 0, done = 0, words = 0;
};

// All that is durable. It has no code for recovery.
class Job {
  public:
    explicit Job(const std::string& folder)
        : files_("files", folder),
          memory_("totals", {.regions = {{folder + "/totals", sizeof(Totals)}}}) {}

    std::vector<cinnabar::Service*> participants() { return {&tasks_, &files_, &memory_}; }

    // Returns the open tasks of the earliest phase that has some.
    Names runnable(const Tid& tid) {
        Names tasks;
        for (const auto& [task, state] : must(tasks_.scan(tid, cinnabar::KeyRange::all())))
            if (state == "open" && (tasks.empty() || tasks[0][0] == task[0])) tasks.push_back(task);
        return tasks;
    }

    // Adds to the totals, and returns them.
    Totals count(const Tid& tid, const Totals& more) {
        cinnabar::MemoryEdit edit = must(memory_.edit(tid));
        auto& totals = *reinterpret_cast<Totals*>(memory_.region().data());
        must(edit.declare(totals));
        const Totals sum{totals.tasks + more.tasks, totals.done + more.done,
                         totals.words + more.words};
        totals = sum;
        must(edit.finish());
        return sum;
    }

    // Makes the tasks, unless an earlier run has.
    void split(const Tid& tid, const std::string& path) {
        if (count(tid, {}).tasks != 0)
            return require(must(files_.read(tid, "source")) == version_of(path),
                           "the folder has the job of another input: name a new folder");
        constexpr size_t kPieceBytes = 256 << 10;
        std::ifstream input(path);
        Names tasks = successors("1-map");
        tasks.emplace_back("3-merge");
        for (const std::string& task : tasks) must(files_.make_directory(tid, task));
        while (input) {
            std::string piece;
            for (std::string word; piece.size() < kPieceBytes && input >> word;)
                piece += word + '\n';
            const std::string& task = tasks.emplace_back("1-map-" + std::to_string(tasks.size()));
            must(files_.make_directory(tid, task));
            must(files_.create(tid, task + "/text", piece));
        }
        require(input.eof(), "cannot read '" + path + "'");
        must(files_.create(tid, "source", version_of(path)));
        for (const std::string& task : tasks) must(tasks_.put(tid, task, "open"));
        count(tid, {.tasks = tasks.size()});
    }

    void describe(const Tid& tid, word_count::Task& task) {
        task.set_is_counted(!task.name().starts_with('1'));
        task.set_partitions(static_cast<uint32_t>(successors(task.name()).size()));
        for (const std::string& file : must(files_.list(tid, task.name())))
            task.mutable_input()->append(must(files_.read(tid, task.name() + '/' + file)));
    }

    // The worker commits only if all of this has succeeded.
    void finish(const Tid& tid, const word_count::Output& output) {
        const std::filesystem::path task = output.task();
        const Names next = successors(task);
        require(std::ssize(next) == output.partitions_size(), "a partition is missing");
        for (int index = 0; const std::string& directory : next)
            must(files_.create(tid, directory.empty() ? "result" : (directory / task).native(),
                               output.partitions(index++)));
        for (const std::string& file : must(files_.list(tid, task.native())))
            must(files_.remove(tid, (task / file).native()));
        must(files_.remove(tid, task.native()));
        must(tasks_.put(tid, task.native(), "done"));
        count(tid, {.done = 1, .words = output.words()});
    }

  private:
    static std::string version_of(const std::string& path) {
        std::error_code missing;
        const auto changed = std::filesystem::last_write_time(path, missing).time_since_epoch();
        return std::filesystem::canonical(path, missing).native() + ' ' +
               std::to_string(changed.count());
    }
    static Names successors(const std::string& task) {
        if (task.starts_with('1')) return {"2-reduce-0", "2-reduce-1", "2-reduce-2", "2-reduce-3"};
        return {task.starts_with('2') ? "3-merge" : ""};
    }

    cinnabar::KeyValueStore tasks_{"tasks"};  // A task's name begins with the number of its phase.
    cinnabar::TransactionalFiles files_;
    cinnabar::RecoverableMemory memory_;
};

// Hands each task of a round to one worker.
class Rounds {
  public:
    // Returns when each task's transaction has ended. A round without tasks ends the job.
    void run(Names tasks) {
        std::unique_lock lock(mutex_);
        is_over_ = tasks.empty();
        unfinished_ = tasks.size();
        waiting_ = std::move(tasks);
        changed_.notify_all();
        changed_.wait(lock, [&] { return unfinished_ == 0; });
    }
    // The name is empty if the job is over.
    std::string take() {
        std::unique_lock lock(mutex_);
        if (!changed_.wait_for(lock, std::chrono::seconds(5),
                               [&] { return is_over_ || !waiting_.empty(); }))
            throw Error{Errc::unavailable, "other workers have all the tasks", {}, {}};
        if (is_over_) return {};
        std::string task = waiting_.back();
        waiting_.pop_back();
        return task;
    }
    void give_back() {
        std::lock_guard lock(mutex_);
        --unfinished_;
        changed_.notify_all();
    }

  private:
    std::mutex mutex_;
    std::condition_variable changed_;
    Names waiting_;
    size_t unfinished_ = 0;
    bool is_over_ = false;
};

class Master final : public word_count::Master::Service {
  public:
    explicit Master(const std::string& folder) : job_(folder) {
        std::error_code reported_below;
        std::filesystem::create_directory(folder, reported_below);
        const std::string pool = folder + "/pool";
        if (!std::filesystem::exists(pool, reported_below))
            must(cinnabar::Log::create(pool, {.pool_bytes = 32 << 20}));
        const auto alarm = [](const std::string& what) { std::cerr << what << '\n'; };
        node_ = must(GrpcNode::open(
            pool,
            {.deadline = std::chrono::hours(1), .services = job_.participants(), .on_alarm = alarm},
            with_security({})));
    }

    void run(const std::string& input, const std::string& address) {
        commit([&](const Tid& tid) { job_.split(tid, input); });
        grpc::ServerBuilder builder;
        builder.RegisterService(this).SetMaxReceiveMessageSize(-1);
        must(node_->serve(builder, address));
        Names tasks;
        do {
            Totals totals;
            commit([&](const Tid& tid) {
                tasks = job_.runnable(tid);
                totals = job_.count(tid, {});
            });
            std::cout << totals.done << " of " << totals.tasks << " tasks, " << totals.words
                      << " words" << std::endl;
            rounds_.run(tasks);
        } while (!tasks.empty());
        std::this_thread::sleep_for(std::chrono::seconds(1));  // The workers learn of the end.
    }

  private:
    void commit(const std::function<void(const Tid&)>& body) {
        cinnabar::Transaction transaction = node_->node().begin();
        body(transaction.tid());
        must(transaction.commit());
    }

    grpc::Status Take(grpc::ServerContext* context, const word_count::Nothing*,
                      word_count::Task* task) override try {
        const Tid tid = must(node_->current(*context));
        task->set_name(rounds_.take());
        if (task->name().empty()) return grpc::Status::OK;
        // The breadcrumb gives the task back however the transaction ends, also if the worker dies.
        const std::shared_ptr<Rounds> lease(&rounds_, [](Rounds* rounds) { rounds->give_back(); });
        must(cinnabar::Breadcrumbs(node_->node(), tid).memory(lease, "task " + task->name()));
        job_.describe(tid, *task);
        return grpc::Status::OK;
    } catch (const Error& error) {
        return refusal(error);
    }

    grpc::Status Finish(grpc::ServerContext* context, const word_count::Output* output,
                        word_count::Nothing*) override try {
        job_.finish(must(node_->current(*context)), *output);
        return grpc::Status::OK;
    } catch (const Error& error) {
        return refusal(error);
    }

    Job job_;
    Rounds rounds_;
    std::unique_ptr<GrpcNode> node_;
};

}  // namespace

int main(int argc, char** argv) {
    try {
        require(argc == 4, "usage: word_count_master INPUT FOLDER ADDRESS");
        Master(argv[2]).run(argv[1], argv[3]);
    } catch (const Error& error) {
        std::cerr << error.message << '\n';
        return 1;
    }
}
