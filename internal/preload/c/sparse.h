/* The parts of the shared heap that only a sparse arena needs. Their cost does not depend on the size of a range. */
#pragma once
#include "base.h"

/* The addresses of a sparse arena, as in package message. */
#define SPARSE_BASE ((uintptr_t)0x4b0000000000)
#define SPARSE_SIZE ((size_t)4 << 40)

/* A set of units, as the ascending list of the bounds of its ranges: the first begins a range, the second ends it, and so on.
 * Zeros are the empty set. */
struct ranges {
	uint32_t count;
	uint32_t bounds[];
};

/* ranges_size returns the most bytes that a set with this many possible units takes. */
static inline size_t ranges_size(size_t units) {
	return sizeof(struct ranges) + (units + 1) * sizeof(uint32_t);
}

/* ranges_flip adds the units [first, end) if none of them is in the set, or removes them if all are. */
void ranges_flip(struct ranges *r, size_t first, size_t end);

/* ranges_next returns the first unit of the set from a unit on, or SIZE_MAX. */
size_t ranges_next(const struct ranges *r, size_t unit);

/* ranges_first_fit returns the first of n consecutive units, from a unit on, that are not in the set. */
size_t ranges_first_fit(const struct ranges *r, size_t unit, size_t n);

/* discard_pages makes whole pages of a sparse heap read as zeros without touching them, and frees their memory on all nodes. The
 * pages may have any protection. It returns false if it fails. */
bool discard_pages(char *start, size_t size);

/* is_small_and_here reports whether a range has only a few MiB, and this node has all of its pages. */
bool is_small_and_here(char *start, size_t size);
