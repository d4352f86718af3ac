#include "nodes/scratch_keys.hpp"

#include <cstdio>
#include <random>

#include "harness/run.hpp"
#include "ipc/etcd/etcd_client.hpp"

namespace cinnabar::bench {

namespace {

std::string draw_prefix() {
    std::random_device random;
    return formatted("cinnabar-bench-%08x%08x%08x%08x/", random(), random(), random(), random());
}

}  // namespace

ScratchKeys::ScratchKeys(const std::string& endpoint)
    : options_{
          .endpoints = {endpoint}, .prefix = draw_prefix(), .timeout = std::chrono::seconds(10)} {
    auto client = ipc::EtcdClient::make(options_);
    if (!client)
        throw_error(client.error().code,
                    "--etcd takes host:port of an etcd on this machine, without TLS: " +
                        client.error().message);
    client_ = std::move(*client);
    etcd::TxnRequest request;
    request.add_success()->mutable_range()->set_key(options_.prefix);
    value_of(client_->run(request));
}

ScratchKeys::~ScratchKeys() {
    etcd::TxnRequest request;
    etcd::DeleteRangeRequest& range = *request.add_success()->mutable_delete_range();
    range.set_key(options_.prefix);
    range.set_range_end(options_.prefix);
    ++range.mutable_range_end()->back();
    if (const auto deleted = client_->run(request); !deleted)
        std::fprintf(stderr,
                     "cinnabar: %s; delete the benchmark's keys with: etcdctl del --prefix %s\n",
                     deleted.error().message.c_str(), options_.prefix.c_str());
}

// Each key is a nested transaction, so that it succeeds or fails alone, as a decision does.
double ScratchKeys::compare_and_set(uint32_t keys) {
    etcd::TxnRequest request;
    for (uint32_t i = 0; i < keys; ++i) {
        etcd::TxnRequest& one = keys == 1 ? request : *request.add_success()->mutable_txn();
        const std::string key = options_.prefix + "bare/" + std::to_string(++keys_);
        etcd::Compare& is_absent = *one.add_compare();
        is_absent.set_key(key);
        is_absent.set_target(etcd::Compare::MOD);
        is_absent.set_mod_revision(0);
        etcd::PutRequest& put = *one.add_success()->mutable_put();
        put.set_key(key);
        put.set_value("committed");
    }
    return time_us([&] { value_of(client_->run(request)); });
}

}  // namespace cinnabar::bench
