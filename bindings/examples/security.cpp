#include "security.hpp"

#include <cstdlib>
#include <string>

cinnabar::GrpcOptions with_security(cinnabar::GrpcOptions options) {
    const auto setting = [](const char* name) {
        const char* value = std::getenv(name);
        return std::string(value == nullptr ? "" : value);
    };
    const cinnabar::Certificates files{setting("CINNABAR_AUTHORITY"),
                                       setting("CINNABAR_CERTIFICATE"), setting("CINNABAR_KEY")};
    options.plain_text = files.authority.empty() && files.certificate.empty() && files.key.empty();
    if (!options.plain_text) options.certificates = files;
    if (const std::string endpoints = setting("CINNABAR_ETCD"); !endpoints.empty())
        options.etcd = {.endpoints = {endpoints}, .certificates = files};
    return options;
}
