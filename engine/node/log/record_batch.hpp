// Records of one transaction that wait in memory, so that the log takes them with one reservation.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "base/byte_buffer.hpp"
#include "cinnabar/log.hpp"

namespace cinnabar::node {

class RecordBatch {
  public:
    // The record consists of both parts.
    void add(RecordLabel label, Bytes prefix, Bytes rest = {}) {
        bytes_.append(prefix.data(), prefix.size());
        bytes_.append(rest.data(), rest.size());
        labels_.push_back(label);
        ends_.push_back(bytes_.size());
    }
    void remove_last() {
        labels_.pop_back();
        ends_.pop_back();
        bytes_.truncate(empty() ? 0 : ends_.back());
    }
    // Keeps the memory.
    void clear() {
        bytes_.clear();
        labels_.clear();
        ends_.clear();
    }

    bool empty() const { return labels_.empty(); }
    size_t size() const { return labels_.size(); }
    size_t bytes() const { return bytes_.size(); }

    // Returns the LSN of the last record. Errors: as Stream::append_batch.
    Result<Lsn> append_to(Stream& stream, Durability durability) {
        records_.resize(size());
        lsns_.resize(size());
        for (size_t i = 0, begin = 0; i < size(); begin = ends_[i++])
            records_[i] = std::as_bytes(std::span(bytes_.data() + begin, ends_[i] - begin));
        return stream.append_batch(records_, {.durability = durability, .labels = labels_}, lsns_);
    }
    // After append_to(), calls `visit` with the service, the LSN and the length of each record.
    template <class Visit>
    void for_each_appended(const Visit& visit) const {
        for (size_t i = 0; i < size(); ++i) visit(labels_[i].service, lsns_[i], records_[i].size());
    }

  private:
    ByteBuffer bytes_;
    std::vector<RecordLabel> labels_;
    std::vector<size_t> ends_;
    std::vector<Bytes> records_;
    std::vector<Lsn> lsns_;
};

}  // namespace cinnabar::node
