// Looks at a folder before the command runs, to find the views that would not show it exactly.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace cinnabar::tool {

// Without this privilege, a mount needs a user namespace, which maps one user and one group.
bool may_mount();

struct FolderSurvey {
    bool is_better_copied = false;
    // An entry whose owner or group a direct run could keep, but a run in a user namespace not.
    std::string unmapped;
    std::vector<std::string> locked;  // Other processes have locks on these entries.
};

// If this process may mount, it stops once the folder has proved too large for a cheap copy.
FolderSurvey survey_folder(const std::filesystem::path& folder, bool overlay_renames_directories);

}  // namespace cinnabar::tool
