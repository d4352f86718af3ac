// Turns plain structures, containers and results into bytes for another process of the same build.
// A structure needs a function each_field(value, each), which calls `each` with its fields.
#pragma once

#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "cinnabar/result.hpp"

namespace cinnabar::crash {

void each_field(Error& value, auto& each) {
    each(value.code, value.message);
}

struct FieldWriter {
    template <class... Values>
    void operator()(const Values&... values) {
        (put(values), ...);
    }
    template <class T>
    void put(const T& value) {
        if constexpr (std::is_scalar_v<T>) {
            bytes.append(reinterpret_cast<const char*>(&value), sizeof value);
        } else if constexpr (std::is_same_v<T, std::string>) {
            put(value.size());
            bytes += value;
        } else if constexpr (requires { value.error(); }) {
            value ? (*this)(true, *value) : (*this)(false, value.error());
        } else if constexpr (requires { value.begin(); }) {
            put(value.size());
            for (const auto& element : value) put(element);
        } else if constexpr (requires { value.second; }) {
            (*this)(value.first, value.second);
        } else {
            each_field(const_cast<T&>(value), *this);
        }
    }

    std::string bytes;
};

// The values must have the types that were written. Bytes that are missing read as zeros.
struct FieldReader {
    template <class... Values>
    void operator()(Values&... values) {
        (take(values), ...);
    }
    template <class T>
    void take(T& value) {
        if constexpr (std::is_scalar_v<T>) {
            value = {};
            bytes.remove_prefix(bytes.copy(reinterpret_cast<char*>(&value), sizeof value));
        } else if constexpr (std::is_same_v<T, std::string>) {
            const auto length = next<size_t>();
            value = bytes.substr(0, length);
            bytes.remove_prefix(value.size());
        } else if constexpr (requires { value.error(); }) {
            value = next<bool>() ? T(next<typename T::value_type>()) : fail(next<Error>());
        } else if constexpr (requires { typename T::key_type; }) {
            for (auto count = next<size_t>(); count > 0; --count) {
                auto key = next<typename T::key_type>();
                if constexpr (requires { typename T::mapped_type; })
                    take(value[key]);
                else
                    value.insert(std::move(key));
            }
        } else if constexpr (requires { value.begin(); }) {
            value.resize(next<size_t>());
            for (auto& element : value) take(element);
        } else if constexpr (requires { value.second; }) {
            (*this)(value.first, value.second);
        } else {
            each_field(value, *this);
        }
    }

    template <class T>
    T next() {
        T value = {};
        take(value);
        return value;
    }

    std::string_view bytes;
};

std::string packed(const auto&... values) {
    FieldWriter write;
    write(values...);
    return std::move(write.bytes);
}

}  // namespace cinnabar::crash
