/* mmap and its relatives. A mapping is a run of the heap, and that of a file is a copy. */
#pragma once
#include "arenas.h"
#include "trap.h"

/* new_pages allocates pages that are filled with zeros, or ends the program. The run's label says what they are for. */
char *new_pages(size_t size, const char *label);
static inline const char *label_of(const struct run *r) {
	return (const char *)r->states;
}

/* note_mapping records a part of the memory that the program had at its start. */
void note_mapping(char *start, char *end, int prot, bool file);

_Noreturn void refuse_allocation(size_t size, const char *what);

/* A request of this size fails on any machine, so the program gets ENOMEM. A smaller one that does not fit ends the program. */
#define IMPOSSIBLE ((size_t)1 << 40)

handler on_mmap, on_munmap, on_mprotect, on_mremap, on_madvise, on_brk;
