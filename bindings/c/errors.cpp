#include "errors.hpp"

#include <cstdio>
#include <new>

namespace cinnabar::c {

namespace {

// It needs no memory when there is none, and no destructor: exit handlers may still call.
thread_local struct {
    char message[2048] = "";
    uint64_t lsn = CNB_NO_LSN;
    ByteRange range;
} last_error;

int32_t note(int32_t code, const char* message, Lsn lsn = {CNB_NO_LSN}, ByteRange range = {}) {
    std::snprintf(last_error.message, sizeof last_error.message, "%s", message);
    last_error.lsn = lsn.value;
    last_error.range = range;
    return code;
}

}  // namespace

void refuse(int32_t code, std::string why) {
    throw Error{static_cast<Errc>(kErrorsFrom - code), std::move(why), {}, {}};
}

int32_t note_error() noexcept try { throw; } catch (const Error& error) {
    return note(code_of(error.code), error.message.c_str(), error.lsn.value_or(Lsn{CNB_NO_LSN}),
                error.range.value_or(ByteRange{}));
} catch (const std::bad_alloc&) {
    return note(CNB_E_NO_MEMORY, "out of memory");
} catch (const std::exception& thrown) {
    return note(CNB_E_FAILED, thrown.what());
} catch (...) {
    return note(CNB_E_FAILED, "a callback threw an exception");
}

extern "C" {

const char* cnb_error_name(int32_t code) {
    if (code == CNB_E_CLOSED) return "closed";
    if (code == CNB_E_BUSY) return "busy";
    if (code == CNB_E_NO_MEMORY) return "no_memory";
    if (code > CNB_E_INVALID_ARGUMENT || code < CNB_E_MIRROR_MISMATCH) return "unknown";
    return name_of(static_cast<Errc>(kErrorsFrom - code)).data();
}

const char* cnb_error_message(void) {
    return last_error.message;
}

void cnb_error_position(uint64_t* lsn, uint64_t* offset_bytes, uint64_t* length_bytes) {
    if (lsn != nullptr) *lsn = last_error.lsn;
    if (offset_bytes != nullptr) *offset_bytes = last_error.range.offset_bytes;
    if (length_bytes != nullptr) *length_bytes = last_error.range.length_bytes;
}

}  // extern "C"

}  // namespace cinnabar::c
