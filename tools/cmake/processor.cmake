# Sets CINNABAR_PROCESSOR to x86_64 or aarch64, and refuses every other target. The compiler is
# asked, because flags such as -m32 change the target without changing CMAKE_SYSTEM_PROCESSOR.
include(CheckCXXSourceCompiles)

set(CINNABAR_PROCESSOR "")
foreach(processor x86_64 aarch64)
    check_cxx_source_compiles("
        #if !__${processor}__ || !__LP64__ || __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
        #error
        #endif
        int main() {}" CINNABAR_TARGET_IS_${processor})
    if(CINNABAR_TARGET_IS_${processor})
        set(CINNABAR_PROCESSOR ${processor})
        break()
    endif()
endforeach()

if(NOT CINNABAR_PROCESSOR OR NOT CMAKE_SYSTEM_NAME STREQUAL "Linux")
    message(FATAL_ERROR "cinnabar supports Linux on x86-64 and on little-endian aarch64, with "
                        "64-bit pointers. The compiler builds for another target "
                        "(${CMAKE_SYSTEM_NAME}, ${CMAKE_SYSTEM_PROCESSOR}, "
                        "${CMAKE_SIZEOF_VOID_P}-byte pointers).")
endif()

# A commit calls many small functions. The compiler inlines them only if it may assume that no
# shared library replaces them. Each returns a Result, which g++'s generic tuning clears with the
# slow `rep stos`. The other tuning uses no further instruction set.
function(cinnabar_tune_for_commits TARGET)
    target_compile_options(${TARGET} PRIVATE -fno-semantic-interposition)
    if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_UNITY_BUILD AND NOT CINNABAR_SANITIZE)
        # Otherwise a large unit reaches the limit, and calls even the move of a string.
        target_compile_options(${TARGET} PRIVATE --param=inline-unit-growth=100)
    endif()
    if(CINNABAR_PROCESSOR STREQUAL "x86_64")
        target_compile_options(${TARGET} PRIVATE -mtune=skylake)
    endif()
endfunction()
