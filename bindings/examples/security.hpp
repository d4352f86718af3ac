// The examples use certificates if the environment names them, and plain text otherwise. They
// decide in etcd if CINNABAR_ETCD lists its endpoints.
#pragma once

#include <cinnabar/grpc.hpp>

cinnabar::GrpcOptions with_security(cinnabar::GrpcOptions options);
