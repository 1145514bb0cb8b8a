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

enum {
	CLASSES = 39,
	MAX_SMALL = 28 << 10,    /* a larger block has a run of its own */
	CACHED = 128,            /* the most blocks of a class in a thread's cache */
	CACHED_BYTES = 64 << 10, /* the same in bytes */
};
enum { WARM_UP = 256 }; /* allocations before a thread caches blocks, which stay unusable if its process ends abruptly */

/* Sizes go in steps of 16 up to 128, and then in four steps for each power of two. */
static unsigned class_of(size_t size) {
	if (size <= 128) {
		return size ? (unsigned)(size - 1) / 16 : 0;
	}

	unsigned log = 63 - (unsigned)__builtin_clzl(size - 1);
	unsigned step = (unsigned)((size - 1) >> (log - 2)) - 4;
	return 8 + 4 * (log - 7) + step;
}

static uint32_t size_of(unsigned class) {
	if (class < 8) {
		return 16 * (class + 1);
	}
	return (class % 4 + 5) << (class / 4 + 3);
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
	return process | (class << 1);
}

static __thread __attribute__((tls_model("initial-exec"))) struct cache {
	uint32_t counts[CLASSES];
	uint32_t refills; /* it stops at WARM_UP */
	struct block {
		void *p;
		uint8_t *state;
	} blocks[CLASSES][CACHED];
} *cache;

static void set_state(uint8_t *state, uint8_t value) {
	__atomic_store_n(state, value, __ATOMIC_RELEASE);
}

/* These add a block to this thread's cache, and remove the newest. The caller has checked the count. */
static inline void cache_push(unsigned class, void *p, uint8_t *state) {
	uint32_t i = cache->counts[class];
	cache->counts[class]++;
	cache->blocks[class][i] = (struct block){.p = p, .state = state};
}

static inline struct block cache_pop(unsigned class) {
	cache->counts[class]--;
	return cache->blocks[class][cache->counts[class]];
}

/* drop_cache frees this thread's cache, which is its argument, and the blocks in it. */
static void drop_cache(void *c) {
	for (unsigned class = 0; c && class < CLASSES; class ++) {
		while (cache->counts[class] > 0) {
			struct block b = cache_pop(class);
			set_state(b.state, FREE_BLOCK);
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

	/* The parent keeps its runs and its cached blocks. */
	lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	memset(classes, 0, sizeof classes);
	if (cache) {
		memset(cache->counts, 0, sizeof cache->counts);
		cache->refills = 0;
	}
	process = random_id() << 8;
}

/* lock_run locks a run against collect in arenas.c. It returns false if the heap has taken the run back. */
static bool lock_run(struct run *r, uint64_t owner) {
	for (;;) {
		uint64_t seen = owner;
		if (atomic_compare_exchange_strong(&r->owner, &seen, owner | RUN_LOCKED)) {
			return true;
		}
		if (seen != (owner | RUN_LOCKED)) {
			return false;
		}
		sched_yield();
	}
}

/* batch_of returns how many blocks of a run a refill moves to the cache: half of what the cache may hold. */
static uint32_t batch_of(const struct run *r) {
	if (cache->refills < WARM_UP) {
		return 1;
	}
	uint32_t by_size = CACHED_BYTES / r->size;
	return (by_size < CACHED ? by_size : CACHED) / 2;
}

/* take_blocks moves free blocks of the current run to the cache. It returns false if the heap has taken the run back. */
static bool take_blocks(struct class *c, unsigned class) {
	struct run *r = c->runs[c->next];
	uint64_t owner = owner_of(class);
	if (!lock_run(r, owner)) {
		return false;
	}

	uint32_t batch = batch_of(r);
	while (cache->counts[class] < batch) {
		uint8_t *state = memchr(r->states + c->block, FREE_BLOCK, r->count - c->block);
		if (!state) {
			c->next++;
			c->block = 0;
			break;
		}

		size_t i = (size_t)(state - r->states);
		*state = CACHED_BLOCK;
		cache_push(class, (char *)(r + 1) + i * r->size, state);
		c->block = i + 1;
		c->found++;
	}

	r->owner = owner;
	return true;
}

static bool add_run(struct class *c, unsigned class) {
	if (c->count >= c->capacity) {
		size_t capacity = 2 * c->count + 8;
		struct run **runs = __libc_realloc(c->runs, capacity * sizeof *runs);
		if (!runs) {
			return false;
		}
		c->capacity = capacity;
		c->runs = runs;
	}

	struct run_spec spec = {.owner = owner_of(class), .units = 1, .class = class, .size = size_of(class)};
	struct run *r = run_alloc(&spec, false);
	if (!r) {
		return false;
	}
	c->runs[c->count] = r;
	c->count++;
	return true;
}

/* A sweep that finds at most a quarter of the blocks free lets the class grow by a quarter, so sweeping costs O(1) per block. */
static size_t credit_after_sweep(const struct class *c, unsigned class) {
	size_t blocks = c->count * ((UNIT - PAGE) / size_of(class));
	return 4 * c->found <= blocks ? c->count / 4 + 1 : 0;
}

/* refill puts at least one block in this thread's cache. It sweeps the runs of the class, and adds runs while it has credit. */
static bool refill(unsigned class) {
	struct class *c = &classes[class];
	bool heap_was_full = false;
	while (cache->counts[class] == 0) {
		if (c->next < c->count) {
			bool still_ours = take_blocks(c, class);
			if (!still_ours) {
				c->count--;
				c->runs[c->next] = c->runs[c->count];
				c->block = 0;
			}
			continue;
		}

		if (c->sweeping) {
			c->credit = credit_after_sweep(c, class);
		}
		if (c->credit > 0 && add_run(c, class)) {
			c->sweeping = false;
			c->credit--;
			continue;
		}

		/* Begin another sweep. If the heap is full, that is the last chance. */
		c->sweeping = true;
		if (c->credit > 0) {
			if (heap_was_full) {
				errno = ENOMEM;
				return false;
			}
			heap_was_full = true;
		}
		c->next = 0;
		c->found = 0;
	}
	return true;
}

static __attribute__((noinline)) bool fill_cache(unsigned class) {
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	if (!cache) {
		cache = __libc_calloc(1, sizeof *cache);
		if (!cache) {
			return false;
		}
		pthread_once(&once, create_key);
		pthread_setspecific(cache_key, cache);
	}

	uint64_t unset = 0;
	uint64_t id = process ?: random_id() << 8;
	atomic_compare_exchange_strong(&process, &unset, id);

	pthread_mutex_lock(&lock);
	bool filled = refill(class);
	if (cache->refills < WARM_UP) {
		cache->refills++;
	}
	pthread_mutex_unlock(&lock);
	return filled;
}

static __attribute__((noinline)) void *alloc_large(size_t size, bool zeroed) {
	struct run *r = run_alloc(&(struct run_spec){.units = units_for(size)}, zeroed);
	return r ? r + 1 : NULL;
}

void *dm_malloc(size_t size) {
	if (size > MAX_SMALL) {
		return alloc_large(size, false);
	}

	unsigned class = class_of(size);
	bool cached = cache && cache->counts[class] > 0;
	if (!cached && !fill_cache(class)) {
		return NULL;
	}

	struct block b = cache_pop(class);
	set_state(b.state, USED_BLOCK);
	return b.p;
}

void *dm_calloc(size_t count, size_t size) {
	size_t total = saturated_product(count, size);
	if (total > MAX_SMALL) {
		return alloc_large(total, true);
	}
	void *p = dm_malloc(total);
	return p ? memset(p, 0, total) : NULL;
}

static _Noreturn __attribute__((cold)) void invalid(const char *call, const void *p, const char *why) {
	print_line(STDERR_FILENO, "%s(%p): %s", call, p, why);
	abort();
}

/* check returns the run of an allocated block, and the state of a small one. */
static inline __attribute__((always_inline)) struct run *check(const char *call, const void *p, uint8_t **state) {
	static const char not_a_block[] = "the pointer did not come from " PREFIX "malloc, or the block is already free";
	struct run *r = run_of(p);
	if (!r) {
		invalid(call, p, not_a_block);
	}
	size_t offset = (uintptr_t)p - (uintptr_t)r - PAGE;

	if (r->count == 0) {
		if (offset != 0) {
			invalid(call, p, not_a_block);
		}
		if (is_root(p)) {
			invalid(call, p, "the block of dm_root cannot be freed or resized");
		}
		*state = &r->states[0];
		return r;
	}

	size_t i = (offset * r->inverse) >> 32; /* offset / r->size, without a division */
	if (i >= r->count || i * r->size != offset) {
		invalid(call, p, not_a_block);
	}
	*state = &r->states[i];
	if (**state != USED_BLOCK) {
		invalid(call, p, "the block is already free (double free)");
	}
	return r;
}

/* may_cache reports whether this thread may keep a small block of a run that it frees. */
static inline bool may_cache(const struct run *r, unsigned class) {
	if (!cache || cache->refills != WARM_UP) {
		return false;
	}
	if ((r->owner & ~RUN_LOCKED) != owner_of(class)) {
		return false;
	}
	return cache->counts[class] < CACHED && cache->counts[class] * r->size < CACHED_BYTES;
}

void dm_free(void *p) {
	if (!p) {
		return;
	}
	uint8_t *state;
	struct run *r = check(PREFIX "free", p, &state);
	unsigned class = r->class;

	bool small = r->count > 0;
	if (small && may_cache(r, class)) {
		set_state(state, CACHED_BLOCK);
		cache_push(class, p, state);
		return;
	}

	bool was_used;
	if (small) {
		was_used = __atomic_exchange_n(state, FREE_BLOCK, __ATOMIC_SEQ_CST) == USED_BLOCK;
	} else {
		was_used = run_free(r);
	}
	if (!was_used) {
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
		dm_free(p);
		return NULL;
	}

	bool fits = size <= has;
	if (fits && size > has / 2) {
		return p;
	}
	void *moved = dm_malloc(size);
	if (!moved) {
		return fits ? p : NULL;
	}

	memcpy(moved, p, least(size, has));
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
