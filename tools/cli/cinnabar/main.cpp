// The program is in the library, so that this file need not compile CLI11 again.
#include "program.hpp"

int main(int argc, char** argv) {
    return cinnabar::tool::run_program(argc, argv);
}
