#include "crashkit/directory/model/limits.hpp"

namespace cinnabar::crash::directory {

namespace {

const char* sentence_on(Limit limit) {
    switch (limit) {
        case Limit::privileges:
            return "a set-user-ID or set-group-ID program gains no privileges while it is traced";
        case Limit::leak_sanitizer: return "LeakSanitizer is switched off in traced programs";
        case Limit::other_root:
            return "a process in a chroot or another mount namespace is not supported, so its "
                   "calls may be missed";
        case Limit::schedule:
            return "several threads or processes changed the directory, and only their recorded "
                   "schedule was tested";
        case Limit::reply_between_threads:
            return "replies between the threads of one process are not followed, so an early "
                   "reply may be missed; run the client as a process of its own";
        case Limit::reply_in_shared_memory:
            return "the line of a client that shares memory or forwards data counts from when it "
                   "is printed, so an early reply may be missed";
        case Limit::sockets_as_one:
            return "all datagram sockets, and all that the kernel does not let the tester inspect, "
                   "count as one connection, so an early reply may be missed";
        case Limit::outside_file:
            return "the workload writes or syncs files outside the directory, which are not tested";
        case Limit::outward_link:
            return "a link leads out of the directory; its target is not tested, and an image has "
                   "the link as an absolute one";
        case Limit::stores:
            return "stores to a mapping are seen only at syncs, directory operations, truncations "
                   "and output, so no image has a value that was overwritten in between; they are "
                   "never made to fail";
        case Limit::attributes:
            return "changes of permissions, owners, times and extended attributes are never lost "
                   "in a crash";
        case Limit::sizes_of_append:
            return "a large append was cut at no more than 16 sizes, and not at every sector";
        case Limit::eventfd:
            return "a request of Linux AIO with an eventfd counts as complete once its thread "
                   "waits for anything, and at once if its process has several threads";
        case Limit::asynchronous_failures:
            return "the asynchronous writes and syncs of Linux AIO were not made to fail";
        case Limit::later_failures:
            return "each run has one failure, so the calls of a recovery or a restart were not "
                   "made to fail";
        case Limit::preallocated_file:
            return "blocks that were preallocated before the workload count as ordinary ones after "
                   "a failed sync (rule P10)";
        case Limit::failed_syncfs: return "a failed syncfs is not reported to other descriptors";
        case Limit::failed_directory_sync:
            return "the workload went on after a failed sync of a directory, which loses nothing "
                   "here, so a retry passes";
        case Limit::stores_after_failure:
            return "after a failed sync, a store to a mapping counts as writing its whole folio "
                   "again";
        case Limit::outside_process:
            return "the recovery connects to a process that it has not started; if that one "
                   "changes an image, the change may go unnoticed";
        case Limit::source_lines: break;
    }
    return "a blamed call has no source line, which needs debug information in the program's own "
           "files; a store to a mapping never has one, and neither has a script";
}

}  // namespace

std::string text_of(Limit limit) {
    return std::string("limit: ") + sentence_on(limit);
}

}  // namespace cinnabar::crash::directory
