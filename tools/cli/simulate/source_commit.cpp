#include "source_commit.hpp"

namespace cinnabar::tool {

const char* source_commit() {
    return CINNABAR_SOURCE_COMMIT;
}

}  // namespace cinnabar::tool
