# For CMAKE_PROJECT_INCLUDE: the Python module then compiles in less than half the time.
cmake_language(DEFER CALL target_link_libraries cinnabar_python PRIVATE cinnabar_unoptimised)
