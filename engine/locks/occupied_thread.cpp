#include "locks/occupied_thread.hpp"

namespace cinnabar {

namespace {

thread_local bool has_served = false;

}  // namespace

void note_server_thread() {
    has_served = true;
}

bool is_server_thread() {
    return has_served;
}

}  // namespace cinnabar
