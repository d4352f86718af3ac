// Resources that a node gives back when their transaction ends.
#include "arguments.hpp"
#include "participant.hpp"

namespace cinnabar::c {

namespace {

template <class Take>
int32_t add_breadcrumb(cnb_node* node, cnb_tid tid, uint64_t* number, const Take& take_one) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        Breadcrumbs breadcrumbs(*held->value, tid_from(tid));
        give(number, take_one(breadcrumbs).number);
    });
}

}  // namespace

extern "C" {

int32_t cnb_breadcrumb_user(cnb_node* node, cnb_tid tid, const char* what,
                            void (*handler)(void* context), void* context, uint64_t* number) {
    return add_breadcrumb(node, tid, number, [&](Breadcrumbs& breadcrumbs) {
        given(handler, "handler");
        return must(breadcrumbs.user(given(what, "what"), [=] {
            const InCallback inside(InCallback::a_node);
            handler(context);
        }));
    });
}

int32_t cnb_breadcrumb_temporary_file(cnb_node* node, cnb_tid tid, const char* folder, char** path,
                                      uint64_t* number) {
    return add_breadcrumb(node, tid, number, [&](Breadcrumbs& breadcrumbs) {
        Breadcrumb file = must(breadcrumbs.temporary_file(given(folder, "folder")));
        give_copy(path, file.what);
        return file;
    });
}

int32_t cnb_breadcrumb_child_process(cnb_node* node, cnb_tid tid, int32_t pid, uint64_t* number) {
    return add_breadcrumb(node, tid, number, [&](Breadcrumbs& breadcrumbs) {
        return must(breadcrumbs.child_process(pid));
    });
}

int32_t cnb_breadcrumb_reclaim(cnb_node* node, cnb_tid tid, uint64_t number) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        must(Breadcrumbs(*held->value, tid_from(tid)).reclaim(number));
    });
}

}  // extern "C"

}  // namespace cinnabar::c
