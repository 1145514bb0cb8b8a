/* The private heap: ordinary memory of the program at the cluster's addresses, so fork copies it as it does any other.
 *
 *     malloc.c  size classes, a cache for each thread
 *     heap.c    runs of chunks
 *     pager.c   sends cold chunks to mapd, and fetches them when they are touched
 *
 * Locks are taken in this order. What the three know of the heap lies outside it. */
#pragma once
#include "door.h"

#define HEAP_BASE ((char *)0x540000000000)
#define CHUNK ((size_t)32 << 10)
#define CHUNKS ((size_t)1 << 23)

static inline bool in_heap(const void *p) { return (uintptr_t)p - (uintptr_t)HEAP_BASE < CHUNKS * CHUNK; }
static inline uint32_t chunk_of(const void *p) { return (uint32_t)(((uintptr_t)p - (uintptr_t)HEAP_BASE) / CHUNK); }
static inline char *chunk_at(uint32_t i) { return HEAP_BASE + i * CHUNK; }

enum { INSIDE, FREE, LARGE, SMALL }; /* SMALL + class */

/* Chunk 0 is never used, so 0 ends lists. */
extern struct chunk {
	uint8_t kind;        /* of the first and last chunk of a free run, the first of a large block, and all of small ones */
	bool dirty;          /* it may have other bytes than zeros */
	bool soiled;         /* a free run: some of its chunks are dirty */
	uint8_t lives;       /* pager: how often the clock passes before it goes; 0: it has no pages here */
	uint32_t length;     /* of the run that begins here */
	uint32_t first;      /* of its run */
	uint32_t next, prev; /* in a list of runs */
	uint32_t freed;      /* small: offset + 1 of the first free block */
	uint16_t out, cut;   /* small: blocks that are handed out, and that ever were */
	uint32_t went;       /* pager: when it was sent away, counted in chunks */
} *chunks;

/* Shared with mapd. Sizes are in chunks. */
extern struct table {
	_Atomic uint64_t pid, top, used, away, wish, session;
	_Alignas(4096) _Atomic uint32_t slots[CHUNKS]; /* where mapd keeps a chunk; 0: it is here */
} *table;

extern pthread_mutex_t heap_lock;
extern _Atomic uint32_t heap_top, heap_used;

int heap_start(void);
uint32_t heap_take(size_t length, size_t align, bool zeroed); /* 0: there is no room */
void heap_give(uint32_t first);
bool heap_resize(uint32_t first, size_t length);
void list_add(uint32_t *list, uint32_t run);
void list_remove(uint32_t *list, uint32_t run);

void malloc_start(void);
void malloc_lock(void), malloc_unlock(void);

extern _Atomic bool paging;
void pager_announce(void);
void pager_consider(void);
bool pager_discard(uint32_t first, uint32_t length);
void pager_before_fork(void), pager_in_parent(void), pager_in_child(void);
