// Transactions over the files of one folder. guides/FILES.md has an example.
//
// A transaction sees its own changes, and other transactions see none of them before it commits.
// After a crash, opening the node leaves all of its changes in the folder or none. A program that
// reads the folder directly can see a commit half applied.
//
// Paths are relative to the folder, and may not contain "..". Symbolic links are followed, but not
// out of the folder. A transaction looks each name up once, so a check and a later use refer to the
// same file. If another program changes what it has looked at, it aborts.
//
// Threads. Any thread may call any method. The calls of one transaction run one at a time, and wait
// for the locks of other transactions. A commit during a call aborts.
//
// Durability. When commit() returns, the changes are durable, and they are in the folder unless
// finish_commits() fails.
//
// Errors of every call that takes a Tid. After the first four, the transaction can go on.
//   invalid_argument  the path is malformed, leaves the folder or its file system, or names a file
//                     of the wrong type, such as a device
//   not_found, already_exists, permission
//   aborted           a deadlock, or a change by another program; run_transaction() retries
//   disk_full, io, no_resource, no_memory
//   ended, failed     as Service::enter; also the errors of finish_commits()
// Transaction::commit can fail with the same errors, with `locked` if a file whose content it
// changes is open for writing, or with `full` if the log has had no room for about 4 s. The
// transaction has then aborted. An owner at another node gets `aborted`, and an alarm at this node
// names the cause.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar {

struct FileStatus {
    std::filesystem::file_type type = std::filesystem::file_type::none;
    uint32_t mode = 0;   // The permission bits, as for chmod.
    uint32_t owner = 0;  // The user id.
    uint64_t bytes = 0;  // Of a regular file.
    std::string target;  // Of a symbolic link.
};

class TransactionalFiles final : public Service {
  public:
    // The folder holds uncommitted data in this subdirectory, which transactions cannot see.
    static constexpr std::string_view kStagingName = ".cinnabar-files";

    // Node::open opens the folder, and finishes interrupted commits. It fails with not_found (the
    // folder does not exist), locked (another object of this class has it open), undecided (it has
    // a prepared transaction of another pool or name), permission, disk_full, io, corrupt (staged
    // data is damaged or gone), or unsupported_version (the log's records of this name are of
    // another kind of participant). It also fails with the errors of finish_commits().
    TransactionalFiles(std::string name, std::filesystem::path folder);
    ~TransactionalFiles() override;

    Result<FileStatus> status(const Tid& tid, std::string_view path);
    // The same, but it does not follow a link at the end of the path.
    Result<FileStatus> link_status(const Tid& tid, std::string_view path);
    // The sorted names in a directory. The empty path is the folder itself.
    Result<std::vector<std::string>> list(const Tid& tid, std::string_view path);
    // Returns fewer bytes than `length` only at the end of the file.
    Result<std::string> read(const Tid& tid, std::string_view path, uint64_t offset = 0,
                             uint64_t length = UINT64_MAX);
    // The same for a file that the transaction will change. It locks the name exclusively, also if
    // the file does not exist, so two such transactions queue. After read() they would deadlock.
    Result<std::string> read_for_update(const Tid& tid, std::string_view path, uint64_t offset = 0,
                                        uint64_t length = UINT64_MAX);

    // Creates a file. The name must not exist.
    Result<void> create(const Tid& tid, std::string_view path, std::string_view content = {});
    // Creates a file, or replaces its content. This and write_at() keep the file's metadata. They
    // fail with `permission` where they cannot, and invalid_argument if it has other hard links.
    Result<void> write(const Tid& tid, std::string_view path, std::string_view content);
    // Changes or extends an existing file. The first such call of a transaction copies the file.
    Result<void> write_at(const Tid& tid, std::string_view path, uint64_t offset,
                          std::string_view bytes);
    // Puts a copy of a regular file, which may be anywhere, at the path. It replaces a file or link
    // there. The copy has the source's holes, mode, ACL and times, and if possible its owner and
    // other extended attributes.
    Result<void> copy_in(const Tid& tid, const std::filesystem::path& source,
                         std::string_view path);
    // The same without a copy, for a file or link on the folder's file system that is not among its
    // files. The source is taken at once, and is deleted if the transaction aborts.
    Result<void> move_in(const Tid& tid, const std::filesystem::path& source,
                         std::string_view path);
    // At the end of the commit, a file or directory gets the mode, owner, group, extended
    // attributes and times that `source` has now. Of the folder itself, only the times can change.
    Result<void> copy_metadata(const Tid& tid, const std::filesystem::path& source,
                               std::string_view path);
    Result<void> make_directory(const Tid& tid, std::string_view path);
    Result<void> make_symlink(const Tid& tid, std::string_view target, std::string_view path);
    // As rename(2): it replaces a file by a file, or an empty directory by a directory.
    Result<void> rename(const Tid& tid, std::string_view from, std::string_view to);
    // Removes a file, a link or an empty directory.
    Result<void> remove(const Tid& tid, std::string_view path);
    // A directory must stay readable and searchable for its owner.
    Result<void> chmod(const Tid& tid, std::string_view path, uint32_t mode);

    // Runs `action` if the transaction commits, once its changes are in the folder. Actions run in
    // the order of these calls. A crash loses them. An exception raises an alarm, and skips the
    // rest.
    Result<void> defer(const Tid& tid, std::function<void()> action);

    // If the system refused to move a committed transaction's changes into the folder, the node has
    // raised an alarm, and the transaction keeps its locks. This tries again, as every other call
    // and the next Node::open do. Errors: disk_full, permission, not_found, io; already_exists or
    // locked if another program has changed a file since the vote, or has opened it for writing.
    Result<void> finish_commits();

  private:
    class Transactions;

    Result<void> recover(Replay& replay) override;
    std::optional<Vote> vote(const Question& question) override;
    void end(const Tid& tid, Ending how) override;
    Result<void> checkpoint_for_space() override;
    bool has_lock_free_readers() const noexcept override { return true; }

    std::unique_ptr<Transactions> transactions_;
};

}  // namespace cinnabar
