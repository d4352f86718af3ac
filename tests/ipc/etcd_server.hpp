// An etcd cluster of the test's own. Each cluster has a random loopback address, so that tests can
// run side by side and a member can restart on its port.
#pragma once

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <random>
#include <sstream>
#include <stdexcept>
#include <string>
#include <vector>

#include "cinnabar/grpc.hpp"
#include "fixture.hpp"

namespace cinnabar::ipc_test {

class EtcdCluster {
  public:
    explicit EtcdCluster(size_t members = 1) : processes_(members) {
        std::string name = std::filesystem::temp_directory_path() / "cinnabar-etcd.XXXXXX";
        if (::mkdtemp(name.data()) == nullptr) throw std::runtime_error("cannot make " + name);
        folder_ = name;
        std::random_device random;
        for (int i = 0; i < 3; ++i) host_ += "." + std::to_string(1 + random() % 254);
    }
    EtcdCluster(const EtcdCluster&) = delete;
    EtcdCluster& operator=(const EtcdCluster&) = delete;
    ~EtcdCluster() {
        kill_all();
        std::filesystem::remove_all(folder_);
    }

    const std::string& host() const { return host_; }
    std::string endpoint(size_t member) const { return host_ + ":" + port(member, 23790); }
    EtcdOptions options() const {
        EtcdOptions options{.certificates = client_};
        for (size_t i = 0; i < processes_.size(); ++i) options.endpoints.push_back(endpoint(i));
        return options;
    }

    // These take effect at the next start.
    void add_flag(const std::string& flag) { flags_.push_back(flag); }
    void require_tls(const Certificates& server, const Certificates& client) {
        client_ = client;
        flags_.insert(flags_.end(),
                      {"--client-cert-auth", "--trusted-ca-file=" + server.authority,
                       "--cert-file=" + server.certificate, "--key-file=" + server.key});
    }

    // Returns when the cluster answers.
    void start_all() {
        for (size_t member = 0; member < processes_.size(); ++member)
            if (processes_[member] == 0) start(member);
        for (int attempt = 0; attempt < 4; ++attempt)
            if (node_test::soon([&] { return try_control({"get", "ready"}); })) return;
        throw std::runtime_error("etcd does not start; tools/setup installs it: " +
                                 text_of("0.log") + text_of("control.log"));
    }
    void kill(size_t member) {
        if (processes_[member] == 0) return;
        ::kill(processes_[member], SIGKILL);
        ::waitpid(std::exchange(processes_[member], 0), nullptr, 0);
    }
    void kill_all() {
        for (size_t member = 0; member < processes_.size(); ++member) kill(member);
    }
    void signal(size_t member, int number) const { ::kill(processes_[member], number); }
    std::filesystem::path data(size_t member) const { return folder_ / std::to_string(member); }

    // Runs etcdctl, and returns what it prints.
    std::string control(const std::vector<std::string>& words) {
        if (node_test::soon([&] { return try_control(words); })) return text_of("control.log");
        throw std::runtime_error("etcdctl " + words.front() + ": " + text_of("control.log"));
    }
    bool try_control(const std::vector<std::string>& command) const {
        std::vector<std::string> words = {"etcdctl"};
        for (size_t i = 0; i < processes_.size(); ++i)
            if (processes_[i] != 0) words.push_back("--endpoints=" + client_url(i));
        if (!client_.authority.empty())
            words.insert(words.end(), {"--cacert=" + client_.authority,
                                       "--cert=" + client_.certificate, "--key=" + client_.key});
        words.emplace_back("--dial-timeout=500ms");
        words.emplace_back("--command-timeout=1s");
        words.insert(words.end(), command.begin(), command.end());
        int status = 0;
        ::waitpid(spawn(words, "control.log"), &status, 0);
        return status == 0;
    }
    size_t count_keys(const std::string& prefix) {
        std::istringstream keys(control({"get", "--prefix", "--keys-only", prefix}));
        size_t count = 0;
        for (std::string key; keys >> key;) count += key.starts_with(prefix) ? 1 : 0;
        return count;
    }

  private:
    static std::string port(size_t member, size_t first) { return std::to_string(first + member); }
    std::string peer_url(size_t member) const {
        return "http://" + host_ + ":" + port(member, 23800);
    }
    std::string client_url(size_t member) const {
        return (client_.authority.empty() ? "http://" : "https://") + endpoint(member);
    }
    std::string text_of(const std::string& file) const {
        std::ostringstream text;
        text << std::ifstream(folder_ / file).rdbuf();
        return text.str();
    }

    void start(size_t member) {
        std::string cluster;
        for (size_t i = 0; i < processes_.size(); ++i)
            cluster += (i == 0 ? "" : ",") + std::to_string(i) + "=" + peer_url(i);
        std::vector<std::string> words = {"etcd",
                                          "--name=" + std::to_string(member),
                                          "--data-dir=" + data(member).string(),
                                          "--listen-client-urls=" + client_url(member),
                                          "--advertise-client-urls=" + client_url(member),
                                          "--listen-peer-urls=" + peer_url(member),
                                          "--initial-advertise-peer-urls=" + peer_url(member),
                                          "--initial-cluster=" + cluster,
                                          "--heartbeat-interval=50",
                                          "--election-timeout=500"};
        words.insert(words.end(), flags_.begin(), flags_.end());
        processes_[member] = spawn(words, std::to_string(member) + ".log");
    }

    // The child gets none of the user's settings for etcd, and dies with the test.
    pid_t spawn(std::vector<std::string> words, const std::string& log) const {
        std::vector<char*> arguments;
        arguments.reserve(words.size() + 1);
        for (std::string& word : words) arguments.push_back(word.data());
        arguments.push_back(nullptr);
        std::string on_arm = "ETCD_UNSUPPORTED_ARCH=arm64";
        const std::array<char*, 2> environment = {on_arm.data(), nullptr};
        const std::string path = folder_ / log;
        const pid_t child = ::fork();
        if (child < 0) throw std::runtime_error("cannot fork");
        if (child > 0) return child;
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        const int output = ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0600);
        ::dup2(output, STDOUT_FILENO);
        ::dup2(output, STDERR_FILENO);
        ::execvpe(arguments[0], arguments.data(), environment.data());
        ::_exit(127);
    }

    std::filesystem::path folder_;
    std::string host_ = "127";
    std::vector<pid_t> processes_;  // A member that is down has 0.
    std::vector<std::string> flags_;
    Certificates client_;
};

}  // namespace cinnabar::ipc_test
