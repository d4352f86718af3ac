// The examples use certificates if the environment names them, and plain text otherwise.
#pragma once

#include <cinnabar/grpc.hpp>

cinnabar::GrpcOptions with_security(cinnabar::GrpcOptions options);
