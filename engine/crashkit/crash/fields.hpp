// Writes the fields of plain structures and containers to a message, and reads them back. A
// structure needs a function each_field(value, each), which calls `each` with its fields.
#pragma once

#include <bit>
#include <cstdint>
#include <string>
#include <type_traits>
#include <utility>

#include "crashkit/crash/message.hpp"

namespace cinnabar::crash {

struct FieldWriter {
    template <class... Values>
    void operator()(const Values&... values) {
        (put(values), ...);
    }
    template <class T>
    void put(const T& value) {
        if constexpr (std::is_same_v<T, double>) {
            message.add(std::bit_cast<uint64_t>(value));
        } else if constexpr (std::is_scalar_v<T>) {
            message.add(static_cast<uint64_t>(value));
        } else if constexpr (std::is_same_v<T, std::string>) {
            message.add(value);
        } else if constexpr (requires { value.begin(); }) {
            put(value.size());
            for (const auto& element : value) put(element);
        } else if constexpr (requires { value.second; }) {
            (*this)(value.first, value.second);
        } else {
            each_field(const_cast<T&>(value), *this);
        }
    }

    MessageWriter message;
};

struct FieldReader {
    template <class... Values>
    void operator()(Values&... values) {
        (take(values), ...);
    }
    template <class T>
    void take(T& value) {
        if constexpr (std::is_same_v<T, double>) {
            value = std::bit_cast<double>(message.number());
        } else if constexpr (std::is_scalar_v<T>) {
            value = static_cast<T>(message.number());
        } else if constexpr (std::is_same_v<T, std::string>) {
            value = message.text();
        } else if constexpr (requires { typename T::key_type; }) {
            for (uint64_t count = message.number(); count > 0; --count) {
                typename T::key_type key = {};
                take(key);
                if constexpr (requires { typename T::mapped_type; })
                    take(value[key]);
                else
                    value.insert(std::move(key));
            }
        } else if constexpr (requires { value.begin(); }) {
            value.resize(message.number());
            for (auto& element : value) take(element);
        } else if constexpr (requires { value.second; }) {
            (*this)(value.first, value.second);
        } else {
            each_field(value, *this);
        }
    }

    MessageReader message;
};

}  // namespace cinnabar::crash
