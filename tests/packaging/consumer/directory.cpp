// A crash test of a directory, built on an installation. It must find the missing sync.
#include <cinnabar/crash_directory.hpp>
#include <filesystem>
#include <fstream>

int main() {
    namespace crash = cinnabar::crash;
    std::filesystem::remove_all("tested");
    std::filesystem::create_directory("tested");
    const crash::Test test{.workload =
                               [](crash::History& history) {
                                   const size_t operation = history.begin("file");
                                   std::ofstream("tested/file").flush();
                                   history.acknowledge(operation);
                               },
                           .recover_file =
                               [](const std::string& image) {
                                   return std::filesystem::exists(image + "/file") ? "file" : "";
                               },
                           .check = crash::prefix_of_appends()};
    const auto report = crash::run_directory("tested", test);
    return report && report->violations.size() == 1 && !report->violations[0].fix.empty() ? 0 : 1;
}
