/* The layout of the private heap, which the allocator and the pager share: its chunks, their metadata and their counts. */
#pragma once
#include "table.h"

#define CHUNK ((size_t)32 << 10)
#define CHUNKS (HEAP_PAGES * PAGE / CHUNK)

static inline bool in_heap(const void *p) {
	return (uintptr_t)p - (uintptr_t)heap_base < CHUNKS * CHUNK;
}

static inline uint32_t chunk_of(const void *p) {
	return (uint32_t)(((uintptr_t)p - (uintptr_t)heap_base) / CHUNK);
}

static inline char *chunk_at(uint32_t i) {
	return heap_base + i * CHUNK;
}

enum { INSIDE, FREE, LARGE, SMALL }; /* the kinds of chunks; that of a run of small blocks is SMALL + its size class */

/* The metadata of each chunk. A run is a range of consecutive chunks. Chunk 0 is never used, so 0 ends lists. */
static struct chunk {
	/* The kind is set in the first and last chunk of a free run, the first of a large block, and every chunk of a small run. */
	uint8_t kind;
	bool dirty;               /* it may contain non-zero bytes */
	bool has_dirty;           /* a free run: some of its chunks are dirty */
	_Atomic uint8_t resident; /* a bit for each page that must not be evicted */
	uint32_t length;          /* of the run that begins here */
	uint32_t first;           /* of its run */
	uint32_t next, prev;      /* in a list of runs */
	uint32_t freed;           /* small: offset + 1 of the first free block */
	uint16_t live, carved;    /* small: blocks in use, and blocks that have ever been used */
} *const chunks = (struct chunk *)AFTER_HEAP(0);

extern bool has_heap;
extern _Atomic uint32_t heap_used;  /* allocated chunks */
extern _Atomic uint32_t heap_dirty; /* free chunks that may be resident */

int heap_start(void);
void list_add(uint32_t *list, uint32_t run);
void list_remove(uint32_t *list, uint32_t run);
