#include "errors.hpp"

#include <cstdio>
#include <exception>
#include <new>

namespace cinnabar::c {

namespace {

// It needs no memory when there is none, and no destructor: exit handlers may still call.
thread_local struct {
    char message[2048] = "";
    uint64_t lsn = CNB_NO_LSN;
    ByteRange range;
    int32_t code = CNB_OK;
    uint64_t count = 0;
    bool meets_close = false;
} last_error;

int32_t note(int32_t code, const char* message, Lsn lsn = {CNB_NO_LSN}, ByteRange range = {}) {
    std::snprintf(last_error.message, sizeof last_error.message, "%s", message);
    last_error.lsn = lsn.value;
    last_error.range = range;
    last_error.code = code;
    last_error.meets_close = false;
    ++last_error.count;
    return code;
}

}  // namespace

void refuse(int32_t code, std::string why) {
    throw Error{errc_of(code), std::move(why), {}, {}};
}

// The dynamic linker resolves this address as it resolves the program's calls.
void check_only_library() {
    const volatile auto linked = &cnb_error_message;
    if (linked() != last_error.message)
        refuse(CNB_E_FAILED,
               "the program uses two libraries: link libcinnabar_rpc in place of "
               "libcinnabar, or before it");
}

uint64_t count_failed_calls() {
    return last_error.count;
}

Error error_of_callback(int32_t code, uint64_t failed_before) {
    if (last_error.count == failed_before || last_error.code != code)
        return {errc_of(code), "a callback returned " + std::to_string(code), {}, {}};
    return {errc_of(code), last_error.message, Lsn{last_error.lsn}, last_error.range};
}

void note_close_during_call() noexcept {
    last_error.meets_close = std::uncaught_exceptions() > 0;
}

int32_t note_error(const Error& error) noexcept {
    return note(code_of(error.code), error.message.c_str(), error.lsn.value_or(Lsn{CNB_NO_LSN}),
                error.range.value_or(ByteRange{}));
}

int32_t note_error() noexcept try { throw; } catch (const Error& error) {
    if (last_error.meets_close && (error.code == Errc::not_found || error.code == Errc::ended))
        return note(CNB_E_CLOSED, "the handle was closed during the call");
    return note_error(error);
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
    if (CNB_PROGRAM_CODE(code) >= 0) return "program";
    if (code > CNB_E_INVALID_ARGUMENT || code < CNB_E_COPIED) return "unknown";
    return name_of(errc_of(code)).data();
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
