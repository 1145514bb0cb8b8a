/* A run of small blocks belongs to one process, and has a byte for the state of each block. Any rank frees a block by storing to
 * that byte. The owner finds such blocks when it sweeps its runs, so neither side takes the heap's lock. */
#include "shared_malloc.h"
#include "arenas.h"
#include "ranks.h"

#include <sched.h>

#pragma GCC visibility push(default)
#include "dmalloc.h"
#pragma GCC visibility pop

#ifndef PREFIX /* of the functions that the program has called, for messages */
#define PREFIX "dm_"
#endif

enum { CLASSES = 39, MAX_SMALL = 28 << 10, CACHED = 128, CACHED_BYTES = 64 << 10 };
enum { WARM_UP = 256 }; /* allocations before a thread caches blocks, which stay unusable if its process ends abruptly */

/* Sizes go in steps of 16 up to 128, and then in four steps for each power of two. */
static unsigned class_of(size_t size) {
	if (size <= 128) {
		return size ? (unsigned)(size - 1) / 16 : 0;
	}
	unsigned log = 63 - (unsigned)__builtin_clzl(size - 1);
	return 4 * log - 24 + (unsigned)((size - 1) >> (log - 2));
}

static uint32_t size_of(unsigned class) {
	return class < 8 ? 16 * (class + 1) : (class % 4 + 5) << (class / 4 + 3);
}

/* The runs that this process owns in one size class. */
static struct class {
	struct run **runs;
	size_t count, capacity;
	size_t next, block; /* where the search for free blocks continues */
	size_t found;       /* blocks that the current sweep has found */
	size_t credit;      /* runs to add before the next sweep, if the last one found few blocks */
	bool sweeping;
} classes[CLASSES];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards classes */
static _Atomic uint64_t process;                         /* a random number whose low byte is zero, or 0 before the first run */

static uint64_t owner_of(unsigned class) {
	return process | 2 * class;
}

static __thread __attribute__((tls_model("initial-exec"))) struct cache {
	uint32_t counts[CLASSES], refills;
	struct block {
		void *p;
		uint8_t *state;
	} blocks[CLASSES][CACHED];
} *cache;

static void set_state(uint8_t *state, uint8_t value) {
	__atomic_store_n(state, value, __ATOMIC_RELEASE);
}

static void drop_cache(void *c) {
	for (unsigned class = 0; c && class < CLASSES; class ++) {
		while (cache->counts[class] > 0) {
			set_state(cache->blocks[class][--cache->counts[class]].state, FREE_BLOCK);
		}
	}
	__libc_free(c);
	cache = NULL;
}

static pthread_key_t cache_key;
static void create_key(void) {
	pthread_key_create(&cache_key, drop_cache);
}

/* Only a forked child returns its blocks. The heap usually ends with its ranks, which must be able to exit after a failure. */
static bool is_child;
static __attribute__((destructor)) void finish(void) {
	if (is_child) {
		drop_cache(cache);
	}
}

void shared_malloc_in_child(void) {
	is_child = true;
	if (!process) {
		return;
	}
	lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	memset(classes, 0, sizeof classes);
	if (cache) {
		memset(cache->counts, 0, sizeof cache->counts), cache->refills = 0;
	}
	process = random_id() << 8;
}

/* take_blocks moves free blocks of the current run to the cache. It returns false if the heap has taken the run back. */
static bool take_blocks(struct class *c, unsigned class) {
	struct run *r = c->runs[c->next];
	uint64_t me = owner_of(class), seen;
	while (seen = me, !atomic_compare_exchange_strong(&r->owner, &seen, me | 1)) {
		if (seen != (me | 1)) {
			return false;
		}
		sched_yield();
	}
	uint32_t *count = &cache->counts[class], most = cache->refills < WARM_UP          ? 1
	                                                : CACHED_BYTES / r->size < CACHED ? CACHED_BYTES / r->size / 2
	                                                                                  : CACHED / 2;
	for (uint8_t *state; *count < most && (state = memchr(r->states + c->block, FREE_BLOCK, r->count - c->block)); c->found++) {
		c->block = (size_t)(state - r->states);
		*state = CACHED_BLOCK;
		cache->blocks[class][(*count)++] = (struct block){(char *)(r + 1) + c->block++ * r->size, state};
	}
	if (*count < most) {
		c->next++, c->block = 0;
	}
	r->owner = me;
	return true;
}

static bool add_run(struct class *c, unsigned class) {
	uint32_t size = size_of(class);
	struct run **runs = c->count < c->capacity ? c->runs : __libc_realloc(c->runs, (2 * c->count + 8) * sizeof *runs);
	if (!runs) {
		return false;
	}
	c->capacity = c->count < c->capacity ? c->capacity : 2 * c->count + 8;
	c->runs = runs;
	runs[c->count] = run_alloc(&(struct run){.owner = owner_of(class),
	                                         .units = 1,
	                                         .class = class,
	                                         .count = (uint32_t)(UNIT - PAGE) / size,
	                                         .size = size,
	                                         .inverse = UINT32_MAX / size + 1},
	                           false);
	return runs[c->count] && ++c->count;
}

/* A sweep that finds less than a quarter of the blocks free lets the class grow by a quarter, so sweeping costs O(1) per block.
 */
static bool refill(unsigned class) {
	struct class *c = &classes[class];
	for (int failures = 0; cache->counts[class] == 0;) {
		if (c->next < c->count) {
			if (!take_blocks(c, class)) {
				c->runs[c->next] = c->runs[--c->count], c->block = 0;
			}
			continue;
		}
		if (c->sweeping) {
			c->credit = 4 * c->found <= c->count * ((UNIT - PAGE) / size_of(class)) ? c->count / 4 + 1 : 0;
		}
		c->sweeping = c->credit == 0 || !add_run(c, class);
		if (!c->sweeping) {
			c->credit--;
		} else if (c->credit > 0 && failures++ > 0) {
			return errno = ENOMEM, false;
		} else {
			c->next = c->found = 0;
		}
	}
	return true;
}

static __attribute__((noinline)) bool fill_cache(unsigned class) {
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	if (!cache) {
		if (!(cache = __libc_calloc(1, sizeof *cache))) {
			return false;
		}
		pthread_once(&once, create_key);
		pthread_setspecific(cache_key, cache);
	}
	atomic_compare_exchange_strong(&process, &(uint64_t){0}, process ?: random_id() << 8);
	pthread_mutex_lock(&lock);
	bool filled = refill(class);
	cache->refills += cache->refills < WARM_UP;
	pthread_mutex_unlock(&lock);
	return filled;
}

static __attribute__((noinline)) void *alloc_large(size_t size, bool zeroed) {
	struct run *r = run_alloc(&(struct run){.units = units_for(size)}, zeroed);
	return r ? r + 1 : NULL;
}

void *dm_malloc(size_t size) {
	if (size > MAX_SMALL) {
		return alloc_large(size, false);
	}
	unsigned class = class_of(size);
	if ((!cache || cache->counts[class] == 0) && !fill_cache(class)) {
		return NULL;
	}
	struct block b = cache->blocks[class][--cache->counts[class]];
	set_state(b.state, USED_BLOCK);
	return b.p;
}

void *dm_calloc(size_t count, size_t size) {
	if (__builtin_mul_overflow(count, size, &size)) {
		size = SIZE_MAX;
	}
	if (size > MAX_SMALL) {
		return alloc_large(size, true);
	}
	void *p = dm_malloc(size);
	return p ? memset(p, 0, size) : NULL;
}

static _Noreturn __attribute__((cold)) void invalid(const char *call, const void *p, const char *why) {
	print_line(STDERR_FILENO, "%s(%p): %s", call, p, why);
	abort();
}

/* check returns the run of an allocated block, and the state of a small one. */
static inline __attribute__((always_inline)) struct run *check(const char *call, const void *p, uint8_t **state) {
	struct run *r = run_of(p);
	size_t offset = (uintptr_t)p - (uintptr_t)r - PAGE, i = r && r->count ? offset * r->inverse >> 32 : 0;
	if (!r || (r->count ? i >= r->count || i * r->size != offset : offset != 0)) {
		invalid(call, p, "the pointer did not come from " PREFIX "malloc, or the block is already free");
	}
	if (!r->count && is_root(p)) {
		invalid(call, p, "the block of dm_root cannot be freed or resized");
	}
	if (*(*state = &r->states[i]) != USED_BLOCK && r->count) {
		invalid(call, p, "the block is already free (double free)");
	}
	return r;
}

void dm_free(void *p) {
	uint8_t *state;
	if (!p) {
		return;
	}
	struct run *r = check(PREFIX "free", p, &state);
	unsigned class = r->class;
	if (r->count && cache && cache->refills == WARM_UP && (r->owner & ~1ULL) == owner_of(class) &&
	    cache->counts[class] < CACHED && cache->counts[class] * r->size < CACHED_BYTES) {
		set_state(state, CACHED_BLOCK);
		cache->blocks[class][cache->counts[class]++] = (struct block){p, state};
	} else if (r->count ? __atomic_exchange_n(state, FREE_BLOCK, __ATOMIC_SEQ_CST) != USED_BLOCK : !run_free(r)) {
		invalid(PREFIX "free", p, "the block is already free (double free)");
	}
}

size_t shared_size(const char *call, const void *p) {
	uint8_t *state;
	struct run *r = check(call, p, &state);
	return r->count ? r->size : r->units * UNIT - PAGE;
}

void *dm_realloc(void *p, size_t size) {
	if (!p) {
		return dm_malloc(size);
	}
	size_t has = shared_size(PREFIX "realloc", p);
	if (size == 0) {
		return dm_free(p), NULL;
	}
	void *moved = size <= has && size > has / 2 ? NULL : dm_malloc(size);
	if (!moved) {
		return size <= has ? p : NULL;
	}
	memcpy(moved, p, size < has ? size : has);
	dm_free(p);
	return moved;
}

void *dm_root(size_t size) {
	return shared_root(size);
}
int dm_rank(void) {
	return rank_number();
}
int dm_ranks(void) {
	return rank_count();
}
