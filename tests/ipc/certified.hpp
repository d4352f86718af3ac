// An authority of the test's own, which signs certificates with the program openssl.
#pragma once

#include <cstdlib>
#include <fstream>
#include <string>
#include <thread>

#include "basics.hpp"

namespace cinnabar::ipc_test {

template <class Base>
class Certified : public Base {
  protected:
    void SetUp() override {
        Base::SetUp();
        make_authority("authority");
    }

    void run(const std::string& command) const {
        const std::string quiet =
            "cd '" + this->folder_.string() + "' && openssl " + command + " 2>>said";
        ASSERT_EQ(std::system(quiet.c_str()), 0) << quiet;
    }
    void make_authority(const std::string& name) const {
        run("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=" +
            name + " -keyout " + name + ".key -out " + name + ".pem");
    }
    // For whoever is named so ("node/2", "client").
    Certificates sign(const std::string& file, const std::string& name,
                      const std::string& authority = "authority", int days = 2,
                      const std::string& hosts = "DNS:localhost,IP:127.0.0.1") const {
        run("req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=" + file +
            " -keyout " + file + ".key -out " + file + ".csr");
        std::ofstream(this->folder_ / (file + ".ext"))
            << "subjectAltName=URI:cinnabar://" << name << "," << hosts << "\n";
        // OpenSSL 3.5 refuses a negative number of days. With none, the certificate is valid only
        // in the present second.
        run("x509 -req -in " + file + ".csr -CA " + authority + ".pem -CAkey " + authority +
            ".key -CAcreateserial -days " + std::to_string(days) + " -extfile " + file +
            ".ext -out " + file + ".pem");
        if (days == 0) std::this_thread::sleep_for(std::chrono::milliseconds(1100));
        return {file_at("authority.pem"), file_at(file + ".pem"), file_at(file + ".key")};
    }
    std::string file_at(const std::string& name) const { return (this->folder_ / name).string(); }
};

}  // namespace cinnabar::ipc_test
