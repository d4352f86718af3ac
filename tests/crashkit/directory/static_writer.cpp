// A statically linked workload whose threads each replace one file by a temporary file and a
// rename.
//
//   static_writer THREADS fsync|nosync DIRECTORY
#include <fcntl.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <string>
#include <thread>
#include <vector>

namespace {

void replace(const std::string& name, bool syncs) {
    const std::string temporary = name + ".tmp", line = name + "\n";
    const int file = ::open(temporary.c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0644);
    if (::write(file, "new", 3) != 3 || (syncs && ::fsync(file) != 0) ||
        std::rename(temporary.c_str(), name.c_str()) != 0 || ::fsync(::open(".", O_RDONLY)) != 0 ||
        ::write(STDOUT_FILENO, line.data(), line.size()) < 0)
        std::abort();
}

}  // namespace

int main(int count, char** words) {
    if (count != 4 || ::chdir(words[3]) != 0) return 3;
    std::vector<std::jthread> threads(std::stoul(words[1]));
    for (size_t number = 0; number < threads.size(); ++number)
        threads[number] = std::jthread(replace, "file" + std::to_string(number),
                                       std::string(words[2]) == "fsync");
}
