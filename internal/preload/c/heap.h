/* The private heap: ordinary memory of the program at the cluster's addresses, so fork copies it as it does any other.
 *
 *     malloc.c  size classes, a cache for each thread
 *     heap.c    runs of chunks
 *     pager.c   address space; starts and stops paging
 *
 * Locks are taken in this order. Serving a fault needs none of them, and all metadata is stored outside the heap. */
#pragma once
#include "table.h"

#include <signal.h>

#define CHUNK ((size_t)32 << 10)
#define CHUNKS (HEAP_PAGES * PAGE / CHUNK)

#ifdef __SANITIZE_ADDRESS__ /* which has a malloc of its own */
#define API(name) checked_##name
#else
#define API(name) name
#endif

static inline bool in_heap(const void *p) { return (uintptr_t)p - (uintptr_t)HEAP_BASE < CHUNKS * CHUNK; }
static inline uint32_t chunk_of(const void *p) { return (uint32_t)(((uintptr_t)p - (uintptr_t)HEAP_BASE) / CHUNK); }
static inline char *chunk_at(uint32_t i) { return HEAP_BASE + i * CHUNK; }

enum { INSIDE, FREE, LARGE, SMALL }; /* SMALL + class */

/* Chunk 0 is never used, so 0 ends lists. */
static struct chunk {
	uint8_t kind;        /* of the first and last chunk of a free run, the first of a large block, and all of small ones */
	bool dirty;          /* it may have other bytes than zeros */
	bool soiled;         /* a free run: some of its chunks are dirty */
	uint32_t length;     /* of the run that begins here */
	uint32_t first;      /* of its run */
	uint32_t next, prev; /* in a list of runs */
	uint32_t freed;      /* small: offset + 1 of the first free block */
	uint16_t out, cut;   /* small: blocks that are handed out, and that ever were */
} *const chunks = (struct chunk *)AFTER_HEAP(0);

extern pthread_mutex_t heap_lock;
extern _Atomic uint32_t heap_top, heap_used, heap_dirty;

extern bool has_heap;
void fork_start(void);

int heap_start(void);
uint32_t heap_take(size_t length, size_t align, bool zeroed); /* 0: there is no room */
void heap_give(uint32_t first);
bool heap_resize(uint32_t first, size_t length);
void list_add(uint32_t *list, uint32_t run);
void list_remove(uint32_t *list, uint32_t run);

void malloc_start(void);
void malloc_lock(void), malloc_unlock(void);

void pager_announce(void);
bool pager_grow(size_t top); /* in chunks */
void pager_consider(void);
int pager_advise(char *start, size_t size, int advice);
void *pager_replaced(void *start, size_t size); /* returns start */
void pager_before_fork(const char *child_stack), pager_in_parent(void), pager_in_child(bool shares_files);
bool pager_suspend(sigset_t *signals); /* stops the evictor; false if there is none */
void pager_resume(const sigset_t *signals);
