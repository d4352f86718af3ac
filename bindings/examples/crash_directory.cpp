// Crash-tests a file of records. Without a second argument, a record is acknowledged before it is
// synced, and the test finds that.
//
//   crash_directory DIRECTORY [right]
#include <fcntl.h>
#include <unistd.h>

#include <cinnabar/crash_directory.hpp>
#include <cstdio>
#include <fstream>
#include <string>

namespace crash = cinnabar::crash;

int main(int count, char** words) {
    if (count < 2) return std::puts("usage: crash_directory DIRECTORY [right]"), 1;
    const std::string directory = words[1];
    const int flags = O_WRONLY | O_APPEND | (count > 2 ? O_DSYNC : 0);
    std::ofstream(directory + "/records").flush();

    crash::Test test;
    test.workload = [&](crash::History& history) {
        const int file = ::open((directory + "/records").c_str(), flags);
        for (const std::string record : {"ore", "slag"}) {
            const size_t operation = history.begin(record);
            if (::dprintf(file, "%s\n", record.c_str()) > 0) history.acknowledge(operation);
        }
    };
    test.recover_file = [](const std::string& image) {
        std::string records;
        std::getline(std::ifstream(image + "/records"), records, '\0');
        return records;
    };
    test.check = crash::prefix_of_appends();
    const auto report = crash::run_directory(directory, test);

    std::puts(report ? report->text().c_str() : report.error().message.c_str());
    return report && report->clean() ? 0 : 1;
}
