// job_counter FILE WAY right|early: counts three jobs in a mapped word, and acknowledges each in
// that way, after or before it is durable. job_counter check IMAGE compares the count with its
// input.
//
// The ways are `print`, `file` (it appends to notes/done), `rename` (it replaces that file), and
// `reply-print` and `reply-file`, in which a client does so some time after a reply. The way
// `shell` runs the command in the variable ACKNOWLEDGE, with the job's number in JOB.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

namespace {

constexpr char kJobs = 3;

void acknowledge(std::string_view way, char job) {
    if (way.ends_with("print")) return void(std::printf("done %d\n", job));
    if (way == "shell") {
        ::setenv("JOB", std::to_string(job).c_str(), 1);
        if (std::system(R"(eval "$ACKNOWLEDGE")") != 0) std::exit(2);
        return;
    }
    const bool replaces = way == "rename";
    FILE* const file = std::fopen(replaces ? "notes/new" : "notes/done", "a");
    for (int line = replaces ? 1 : +job; line <= job; ++line) std::fprintf(file, "done %d\n", line);
    std::fclose(file);
    if (replaces) std::rename("notes/new", "notes/done");
}

int check(const char* image) {
    char count = 0;
    if (::read(::open(image, O_RDONLY), &count, 1) != 1) return 2;
    for (int letter = 0; (letter = std::getchar()) != EOF;)
        if (letter == '\n' && count-- == 0) {
            std::puts("an acknowledged job is lost");
            return 1;
        }
    return 0;
}

int run_client(int server, std::string_view way) {
    for (char job = 1; job <= kJobs; ++job) {
        if (::write(server, &job, 1) != 1 || ::read(server, &job, 1) != 1) return 2;
        ::usleep(2000);
        acknowledge(way, job);
    }
    return 0;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc == 3) return check(argv[2]);
    const std::string_view way = argv[2], order = argv[3];
    const bool has_client = way.starts_with("reply");
    int link[2] = {};
    ::socketpair(AF_UNIX, SOCK_STREAM, 0, link);
    if (has_client && ::fork() == 0) return run_client(link[0], way);
    auto* const count = static_cast<char*>(
        ::mmap(nullptr, 1, PROT_READ | PROT_WRITE, MAP_SHARED, ::open(argv[1], O_RDWR), 0));
    for (char job = 1; job <= kJobs; ++job) {
        if (has_client && ::read(link[1], &job, 1) != 1) return 2;
        *count = job;
        if (order == "right") ::msync(count, 1, MS_SYNC);
        if (!has_client) acknowledge(way, job);
        if (has_client && ::write(link[1], &job, 1) != 1) return 2;
        if (order == "early") ::msync(count, 1, MS_SYNC);
    }
    ::wait(nullptr);
    return 0;
}
