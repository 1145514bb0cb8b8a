/* The heap of dm_malloc, which the ranks of a parallel program share. It has an arena in each company: an unlinked shared memory
 * object that grows in place. Every rank maps the largest size that each can reach, so a pointer is valid everywhere at once.
 * The heap of --threads is instead one sparse arena, in which only the pages that are touched use memory.
 *
 *     shared_malloc.c  size classes, a cache for each thread
 *     arenas.c         runs, under one lock for all ranks
 *     sparse.c         the used ranges of a sparse arena, and freeing its pages */
#pragma once
#include "base.h"

#define UNIT ((size_t)64 << 10)

enum { FREE_BLOCK, CACHED_BLOCK, USED_BLOCK }; /* the states of a small block */

#define RUN_LOCKED 1ULL /* the low bit of a run's owner */

/* A run is a range of units. Its first page is this header, and its blocks follow, so the allocator never writes
 * to their pages. */
struct run {
	uint64_t magic;         /* see magic_of */
	_Atomic uint64_t owner; /* small blocks: the process and size class that may take them, and RUN_LOCKED */
	uint32_t units;
	uint32_t class;
	uint32_t count;   /* of small blocks; 0 in the run of one large block */
	uint32_t size;    /* of a small block */
	uint32_t inverse; /* 2^32/size, rounded up */
	_Alignas(256) uint8_t states[(UNIT - PAGE) / 16];
};

/* What a new run is for. It is much smaller than the header, because malloc may run on the small stack of a coroutine. */
struct run_spec {
	uint64_t owner;
	uint32_t units;
	uint32_t class;
	uint32_t size; /* of a small block, or 0 for one large block */
};

struct arena {
	char *base;
	uint64_t address; /* identifies it in requests to mapd; the same as base unless the arena is sparse */
	uint64_t token;
	size_t limit;        /* the length of the mapping */
	_Atomic size_t size; /* as this process last saw it */
};

extern __attribute__((visibility("hidden"))) struct arena arenas[64]; /* by company */
extern __attribute__((visibility("hidden"))) bool heap_is_sparse;     /* its only arena is the first */

void arenas_start(void);
void arenas_in_child(void);

/* Other allocations can have addresses into which an arena has not grown. dm_open maps over the arena there, and dm_close
 * restores it. */
bool is_arena(uint64_t address, uint64_t token);
void arena_restore(uint64_t address, size_t size);

/* arena_contains reports whether an arena has grown past an offset. It also updates the arena's size. */
bool arena_contains(struct arena *a, size_t offset);

/* The cluster's addresses begin at 0x500000000000, and each company has 2^36 of them. */
static inline struct arena *arena_of(uintptr_t address) {
	size_t mask = heap_is_sparse ? 0 : 63;
	return &arenas[((address - 0x500000000000) >> 36) & mask];
}

/* magic_of returns a value that marks the header of a run, and is unlikely in a program's data. */
static inline uint64_t magic_of(const struct run *r, const struct arena *a) {
	return ~((uintptr_t)r ^ a->token);
}

/* run_of returns the run whose first unit contains p, or NULL. */
static inline struct run *run_of(const void *p) {
	struct arena *a = arena_of((uintptr_t)p);
	size_t offset = (uintptr_t)p - (uintptr_t)a->base;
	if (offset >= a->size && !arena_contains(a, offset)) {
		return NULL;
	}

	struct run *r = (struct run *)(a->base + ROUND_DOWN(offset, UNIT));
	return r->magic == magic_of(r, a) ? r : NULL;
}

/* units_for returns the length of the run for a large block. For an absurd size, it returns one that fits in no arena. */
static inline uint32_t units_for(size_t size) {
	if (size >= 1ULL << 40) {
		return UINT32_MAX;
	}
	return (uint32_t)(ROUND(size + PAGE, UNIT) / UNIT);
}

struct run *run_alloc(const struct run_spec *spec, bool zeroed); /* NULL on failure, with errno set */
bool run_free(struct run *r);                                    /* false if it was already free */
size_t next_used(const struct arena *a, size_t unit);            /* the first used unit from this one on, or SIZE_MAX */
void *shared_root(size_t size);
bool is_root(const void *p);
