#include "ipc/core/call_part.hpp"

#include <utility>

namespace cinnabar::ipc {

void encode_head(const CallPart& part, ProtoWriter& out) {
    ProtoWriter fields;
    fields.number(1, part.id);
    if (part.size) fields.stated_number(3, *part.size);
    if (part.tag) fields.bytes(4, *part.tag);
    if (!part.name.empty()) fields.bytes(5, part.name);
    fields.number(6, static_cast<uint64_t>(int64_t{part.error}));
    fields.header(2, part.data.size());
    out.header(static_cast<uint8_t>(part.kind), fields.size() + part.data.size());
    out.append(fields.view());
}

CallPart decode_part(CallPart::Kind kind, ProtoReader&& in) {
    CallPart part{kind};
    while (const uint64_t field = in.next()) {
        if (field == 1) part.id = in.number();
        if (field == 2) part.data = in.bytes();
        if (field == 3) part.size = in.number();
        if (field == 4) part.tag = in.bytes();
        if (field == 5) part.name = in.bytes();
        if (field == 6) part.error = static_cast<int32_t>(in.number());
    }
    return part;
}

CallPart short_response(uint64_t id, const Result<std::string>& result) {
    CallPart part{CallPart::Kind::response, id};
    part.data =
        std::string_view(result ? *result : result.error().message).substr(0, kPartBytesMax);
    part.size = part.data.size();
    if (!result) {
        const Errc code = result.error().code;
        part.error = static_cast<int32_t>(code == Errc{} ? Errc::failed : code);
    }
    return part;
}

// A later release may have codes that this one lacks.
Result<std::string> result_of_response(int32_t error, std::string data) {
    if (error == 0) return data;
    const auto code = static_cast<Errc>(error);
    return fail(cinnabar::name_of(code) == "unknown" ? Errc::failed : code, std::move(data));
}

}  // namespace cinnabar::ipc
