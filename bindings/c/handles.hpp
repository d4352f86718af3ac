// What stands behind handles. The C++ classes ask their user to close things in order, and not
// while others use them; here that is seen to.
//
// A handle is the number of a slot, and the slot's generation: slots are never freed, so a stale
// handle is found out. A call *pins* the slot. Closing marks a slot and all that were made from it,
// and then destroys each, newest first, when its last pin is gone. Objects that other calls may be
// waiting for are destroyed before the rest.
#pragma once

#include <atomic>
#include <memory>
#include <thread>
#include <utility>

#include "errors.hpp"

namespace cinnabar::c {

enum class Threads : uint8_t { any, one_at_a_time, its_own };

// Each type of object has one: `static constexpr Kind kKind`.
struct Kind {
    const char* name;
    Threads threads = Threads::any;
    bool lends = false;        // bytes of what it was made from, which stays open therefore
    bool has_threads = false;  // and waits for them when it closes
    bool blocks_calls =
        false;  // Calls on other handles may wait until it ends. It has no children.
};

class Object {
  public:
    virtual ~Object() = default;
    // Before it ends with what it was made from, and not because its user is through with it.
    virtual void cut_short() {}
    // What may fail of its end.
    virtual Result<void> close() { return {}; }
};

// One that is no more than a value.
template <class T, const Kind& kItsKind>
struct Held final : Object {
    static constexpr const Kind& kKind = kItsKind;
    explicit Held(T held) : value(std::move(held)) {}
    T value;
};

// `parent` is pinned, or null.
void* add_object(std::unique_ptr<Object> object, const Kind& kind, const void* parent);
template <class T, class Handle, class... Arguments>
void make_handle(Handle*& handle, const void* parent, Arguments&&... arguments) {
    handle = static_cast<Handle*>(
        add_object(std::make_unique<T>(std::forward<Arguments>(arguments)...), T::kKind, parent));
}

// cnb_close
void close_handle(const void* handle);
// Of one that has no children and that this thread does not pin. It may be closed already.
void retire(const void* handle) noexcept;

inline constexpr uint64_t kClosed = uint64_t{1} << 23;  // In a slot's word.

struct Pinned {
    std::atomic<uint64_t>* word;
    Object* object;
};
Pinned pin(const void* handle, const Kind& kind);

template <class T>
class Pin {
  public:
    explicit Pin(const void* handle) : pinned_(pin(handle, T::kKind)) {}
    Pin(const Pin&) = delete;
    Pin& operator=(const Pin&) = delete;
    ~Pin() {
        if ((pinned_.word->fetch_sub(1, std::memory_order_release) & kClosed) != 0) [[unlikely]]
            note_close_during_call();
    }

    T* operator->() const { return static_cast<T*>(pinned_.object); }
    T& operator*() const { return *operator->(); }

  private:
    const Pinned pinned_;
};

// The handle without a parent from which this one was made, directly or not.
const void* root_of_pinned(const void* handle);
template <class T>
const void* root_of(const void* handle) {
    const Pin<T> held(handle);
    return root_of_pinned(handle);
}

// A handle for the time of a callback.
template <class T, class Handle>
class Lent {
  public:
    template <class Value>
    explicit Lent(Value&& value) {
        make_handle<T>(handle_, nullptr, std::forward<Value>(value));
    }
    Lent(const Lent&) = delete;
    Lent& operator=(const Lent&) = delete;
    ~Lent() { retire(handle_); }

    Handle* get() const { return handle_; }
    void leave_to_callee() { handle_ = nullptr; }

  private:
    Handle* handle_ = nullptr;
};

// While it stands, this thread may be what a close would wait for.
class InCallback {
  public:
    enum Of : uint8_t { none, a_call, a_node };
    explicit InCallback(Of of);
    InCallback(const InCallback&) = delete;
    InCallback& operator=(const InCallback&) = delete;
    ~InCallback();

  private:
    const Of before_;
};

}  // namespace cinnabar::c
