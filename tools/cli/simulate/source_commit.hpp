// The commit from which this program was built. It has a source file of its own, because that file
// is compiled again for each commit.
#pragma once

namespace cinnabar::tool {

const char* source_commit();

}  // namespace cinnabar::tool
