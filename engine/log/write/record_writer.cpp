// RecordWriter gathers small writes, so that a piece is not much shorter than a frame may be. A
// record that never outgrows the buffer becomes an ordinary one.
#include "log/write/writable_stream.hpp"

namespace cinnabar {

class RecordWriterCore {
  public:
    RecordWriterCore(std::shared_ptr<ReadableStream> stream, const AppendOptions& options)
        : stream_(std::move(stream)),
          options_(options),
          buffer_bytes_max_(std::min(stream_->record_bytes_max(), kBufferBytesMax)) {}
    RecordWriterCore(const RecordWriterCore&) = delete;
    RecordWriterCore& operator=(const RecordWriterCore&) = delete;
    ~RecordWriterCore() {
        if (is_open_) stream_->writer()->abandon_record();
    }

    Result<void> write(Bytes bytes) {
        const bool is_direct = is_open_ && bytes.size() >= kDirectBytesMin;
        if (is_direct || buffer_.size() + bytes.size() > buffer_bytes_max_) {
            if (auto done = write_buffer(); !done) return done;
            if (bytes.size() >= std::min(kDirectBytesMin, buffer_bytes_max_)) return store(bytes);
        }
        buffer_.insert(buffer_.end(), bytes.begin(), bytes.end());
        return {};
    }

    Result<Lsn> finish() {
        const Bytes whole = buffer_;
        if (!is_open_) return stream_->writer()->append({&whole, 1}, whole.size(), options_);
        if (auto done = write_buffer(); !done) return fail(std::move(done.error()));
        is_open_ = false;
        return stream_->writer()->finish_record();
    }

  private:
    static constexpr uint64_t kBufferBytesMax = uint64_t{1} << 20;
    static constexpr uint64_t kDirectBytesMin = uint64_t{16} << 10;

    Result<void> write_buffer() {
        if (!is_open_)
            if (auto begun = stream_->writer()->begin_record(options_); !begun) return begun;
        is_open_ = true;
        auto done = buffer_.empty() ? Result<void>{} : store(buffer_);
        buffer_.clear();
        return done;
    }

    Result<void> store(Bytes bytes) {
        auto done = stream_->writer()->continue_record(bytes);
        is_open_ = done.has_value();
        return done;
    }

    const std::shared_ptr<ReadableStream> stream_;
    const AppendOptions options_;
    const uint64_t buffer_bytes_max_;
    std::vector<std::byte> buffer_;
    bool is_open_ = false;  // The stream has a run open for this record.
};

namespace {

tl::unexpected<Error> record_has_ended() {
    return fail(
        Errc::ended,
        "the record was finished or abandoned, or an earlier write of it failed: begin a new one");
}

}  // namespace

RecordWriter::RecordWriter(std::unique_ptr<RecordWriterCore> core) : core_(std::move(core)) {}
RecordWriter::RecordWriter(RecordWriter&&) noexcept = default;
RecordWriter& RecordWriter::operator=(RecordWriter&&) noexcept = default;
RecordWriter::~RecordWriter() = default;

Result<void> RecordWriter::write(Bytes bytes) {
    if (!core_) return record_has_ended();
    auto done = core_->write(bytes);
    if (!done) abandon();
    return done;
}

Result<Lsn> RecordWriter::finish() {
    if (!core_) return record_has_ended();
    return std::exchange(core_, nullptr)->finish();
}

void RecordWriter::abandon() {
    core_.reset();
}

Result<RecordWriter> Stream::begin_record(const AppendOptions& options) {
    if (core_->appender() == nullptr) return core_->refuse_writing();
    if (auto ok = core_->writer()->writable(); !ok) return fail(std::move(ok.error()));
    if (options.reservation != nullptr)
        return fail(Errc::invalid_argument,
                    "a record that is written in pieces cannot use a reservation");
    return RecordWriter(std::make_unique<RecordWriterCore>(core_, options));
}

}  // namespace cinnabar
