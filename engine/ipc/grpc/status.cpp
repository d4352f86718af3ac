// Errors as statuses of gRPC, and back.
#include "cinnabar/grpc.hpp"

namespace cinnabar {

grpc::Status status_of(const Error& error) {
    switch (error.code) {
        case Errc::over_limit: return {grpc::StatusCode::RESOURCE_EXHAUSTED, error.message};
        case Errc::unavailable: return {grpc::StatusCode::UNAVAILABLE, error.message};
        case Errc::permission: return {grpc::StatusCode::PERMISSION_DENIED, error.message};
        default: return {grpc::StatusCode::ABORTED, error.message};
    }
}

Result<void> result_of_status(const grpc::Status& status) {
    const auto as = [&](Errc code) { return fail(code, status.error_message()); };
    switch (status.error_code()) {
        case grpc::StatusCode::OK: return {};
        case grpc::StatusCode::RESOURCE_EXHAUSTED: return as(Errc::over_limit);
        case grpc::StatusCode::UNAVAILABLE: return as(Errc::unavailable);
        case grpc::StatusCode::PERMISSION_DENIED: return as(Errc::permission);
        case grpc::StatusCode::ABORTED: return as(Errc::aborted);
        case grpc::StatusCode::DEADLINE_EXCEEDED: return as(Errc::timed_out);
        case grpc::StatusCode::INVALID_ARGUMENT: return as(Errc::invalid_argument);
        case grpc::StatusCode::NOT_FOUND:
        case grpc::StatusCode::UNIMPLEMENTED: return as(Errc::not_found);
        default: return as(Errc::failed);
    }
}

}  // namespace cinnabar
