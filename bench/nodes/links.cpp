#include "nodes/links.hpp"

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <array>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <ostream>

#include "force/environment.hpp"
#include "force/place.hpp"
#include "nodes/rig.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

namespace {

// Writes a new key, and a certificate for all nodes of a rig that is its own authority.
void write_certificate(const std::string& path) {
    std::string names = "IP:127.0.0.1";
    for (uint32_t id = 1; id <= Rig::kServerCount + 1; ++id)
        names += ",URI:cinnabar://node/" + std::to_string(id);
    const std::shared_ptr<EVP_PKEY> key(EVP_EC_gen("P-256"), EVP_PKEY_free);
    const std::shared_ptr<X509> owned(X509_new(), X509_free);
    const std::shared_ptr<X509_EXTENSION> uris(
        X509V3_EXT_conf_nid(nullptr, nullptr, NID_subject_alt_name, names.c_str()),
        X509_EXTENSION_free);
    const std::shared_ptr<BIO> file(BIO_new_file(path.c_str(), "w"), BIO_free);
    X509* const own = owned.get();
    constexpr std::array<unsigned char, 6> kName = {"bench"};
    const bool is_written =
        key && owned && uris && file && X509_set_version(own, X509_VERSION_3) == 1 &&
        X509_NAME_add_entry_by_txt(X509_get_subject_name(own), "CN", MBSTRING_ASC, kName.data(), -1,
                                   -1, 0) == 1 &&
        X509_set_issuer_name(own, X509_get_subject_name(own)) == 1 &&
        X509_gmtime_adj(X509_getm_notBefore(own), -60) != nullptr &&
        X509_gmtime_adj(X509_getm_notAfter(own), 86'400) != nullptr &&
        X509_set_pubkey(own, key.get()) == 1 && X509_add_ext(own, uris.get(), -1) == 1 &&
        X509_sign(own, key.get(), EVP_sha256()) > 0 && PEM_write_bio_X509(file.get(), own) == 1 &&
        PEM_write_bio_PrivateKey(file.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) == 1;
    if (!is_written) throw Error{Errc::io, "cannot write a certificate to " + path, {}, {}};
}

// The first round warms up, and does not count. The slices of both links take about equally long.
void measure_links(LinksRow& row, Rig& grpc, Rig& tcp, const NodesBenchOptions& options) {
    constexpr uint32_t kDirectFactor = 6;
    const Workload workload{row.has_transaction ? &Stub::WriteAndVote : &Stub::Empty, row.servers};
    const uint32_t operations =
        std::max((options.quick ? 50 : 400) / row.servers / row.clients, options.quick ? 5U : 50U);
    std::vector<double> grpc_us, tcp_us;
    for (uint32_t round = 0; round <= options.round_count(); ++round) {
        const Sample baseline = grpc.run(workload, row.clients, operations);
        const Sample own = tcp.run(workload, row.clients, kDirectFactor * operations);
        if (round == 0) continue;
        grpc_us.push_back(1e6 / baseline.per_s);
        tcp_us.push_back(1e6 / own.per_s);
        row.messages = own.messages;
        row.forces = own.forces;
    }
    row.grpc_us = quartiles(grpc_us);
    row.tcp_us = quartiles(tcp_us);
    row.ratio_to_grpc = ratio_quartiles(grpc_us, tcp_us);
}

}  // namespace

Result<LinksReport> run_links_bench(const NodesBenchOptions& options, Progress& progress) {
    return run_until_signal([&](const StopBySignal& stop) {
        const double began = now_us();
        LinksReport report{find_environment(Clock::calibrated()), {}, options.round_count(), {}};
        const MediumPlace place = or_throw(place_for_pools(options, 2 * (Rig::kServerCount + 1)));
        for (const bool has_tls : {false, true}) {
            const auto scratch = or_throw(ScratchDirectory::make(place.directory));
            const std::string pem = has_tls ? scratch.path() + "/nodes.pem" : "";
            if (has_tls) write_certificate(pem);
            Rig grpc(scratch.path() + "/grpc", {}, stop, {false, pem});
            Rig tcp(scratch.path() + "/tcp", {}, stop, {true, pem});
            note_medium(report.environment, place, Emulate::cache_line, tcp.medium());
            report.medium = tcp.medium().sentence();
            const std::array rows = {LinksRow{false, has_tls}, LinksRow{true, has_tls},
                                     LinksRow{true, has_tls, 16},
                                     LinksRow{true, has_tls, 1, Rig::kServerCount}};
            for (const LinksRow& row : rows) {
                progress.at(static_cast<double>(report.rows.size()) / (2.0 * rows.size()), "links");
                measure_links(report.rows.emplace_back(row), grpc, tcp, options);
            }
        }
        report.environment.seconds = (now_us() - began) / 1e6;
        return report;
    });
}

void print_table(const LinksReport& report, std::ostream& out) {
    print_heading(report.environment, report.medium, report.rounds, out, "loopback");
    out << "us: the time of the run for each operation; messages and forces: at all nodes\n\n"
        << "operation   TLS clients servers  gRPC us   TCP us       rate against gRPC messages "
           "forces\n";
    for (const LinksRow& row : report.rows) {
        std::array<char, 200> line = {};
        std::snprintf(line.data(), line.size(), "%-11s %-3s %7u %7u %8.1f %8.1f %23s %8.5g %6.5g\n",
                      row.has_transaction ? "transaction" : "call", row.has_tls ? "yes" : "no",
                      row.clients, row.servers, row.grpc_us.median, row.tcp_us.median,
                      with_spread(row.ratio_to_grpc).c_str(), row.messages, row.forces);
        out << line.data();
    }
}

nlohmann::json to_json(const LinksReport& report) {
    nlohmann::json results;
    for (const LinksRow& row : report.rows)
        results.push_back({{"operation", row.has_transaction ? "transaction" : "call"},
                           {"tls", row.has_tls},
                           {"clients", row.clients},
                           {"participants", row.servers},
                           {"grpc_us", to_json(row.grpc_us)},
                           {"tcp_us", to_json(row.tcp_us)},
                           {"ratio_to_grpc", to_json(row.ratio_to_grpc)},
                           {"messages_per_commit", row.messages},
                           {"forces_per_commit", row.forces}});
    return {{"schema", 1},
            {"environment", to_json(report.environment)},
            {"medium", report.medium},
            {"rounds", report.rounds},
            {"results", results}};
}

}  // namespace cinnabar::bench
