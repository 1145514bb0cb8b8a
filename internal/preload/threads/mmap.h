/* mmap and the related system calls. */
#pragma once
#include "trap.h"

handler on_mmap, on_munmap, on_mprotect, on_mremap, on_madvise, on_msync, on_brk;
