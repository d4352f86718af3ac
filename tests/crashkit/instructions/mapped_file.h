// What the programs in this folder share. The tests compile them, with gcc and with clang.
#pragma once

// NOLINTBEGIN(modernize-*): it is C.
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

// The exit code is no verdict of a checker.
static inline void require(int condition, const char* what) {
    if (condition) return;
    perror(what);
    exit(3);
}

// A new file gets that size.
static inline void* map_file(const char* path, size_t bytes) {
    const int file = open(path, O_RDWR | O_CREAT, 0600);
    require(file >= 0 && ftruncate(file, (off_t)bytes) == 0, path);
    void* mapping = mmap(0, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    require(mapping != MAP_FAILED, path);
    close(file);
    return mapping;
}
// NOLINTEND(modernize-*)
