// Prints the error of a restore from a folder that does not exist.
#include <cinnabar/backup.hpp>
#include <iostream>

int main() {
    const auto restored = cinnabar::restore_point("no/such/folder", "restored.pool");
    std::cout << (restored ? "restored" : name_of(restored.error().code)) << '\n';
}
