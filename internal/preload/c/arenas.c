/* Maps the arenas of the shared heap, makes them grow, and allocates runs in them by first fit. */
#include "arenas.h"
#include "ctlsock.h"
#include "mutex.h"
#include "ranks.h"
#include "shm_handle.h"
#include "sparse.h"
#include "view.h"

#include <inttypes.h>
#include <stddef.h>

enum {
	ARENAS = sizeof arenas / sizeof *arenas,
	MIN_GROWTH = 64,   /* units */
	MOST_FREED = 1024, /* a sparse heap keeps the pages of this many freed units for reuse */
	MIN_DISCARD = 16,  /* units; a smaller gap is not worth a request to mapd */
};

enum { LONG_RUNS = 1 << 22 }; /* the unit of a sparse arena from which runs of several units begin: after 256 GiB */

/* The first page of the first arena. In each arena, a bitmap of the units in use starts at the second page. A sparse arena has
 * a list of ranges there instead, whose cost does not depend on the sizes of the runs. */
static struct heap {
	pthread_mutex_t lock; /* guards all of this, and the bitmaps */
	void *root;
	size_t root_size;
	_Atomic uint32_t units[ARENAS]; /* the size of each arena */
	uint32_t touched[ARENAS];       /* the units from here on are still zero */

	/* Only for a sparse heap. */
	size_t freed;  /* the units that were freed since the last discard, less those that were reused */
	size_t credit; /* the units to allocate before the next call of collect */
} *heap;

struct arena arenas[ARENAS];
bool heap_is_sparse;

static pthread_mutex_t start_lock = PTHREAD_MUTEX_INITIALIZER; /* guards what follows */
static char failure[sizeof error_text];                        /* why the launcher's heap is not available */
static _Atomic bool ready;

static int map_range(const struct arena *a, size_t offset, size_t length) {
	struct view v = {
		.address = a->address,
		.token = a->token,
		.start = a->base + offset,
		.offset = offset,
		.length = length,
		.prot = PROT_READ | PROT_WRITE,
		.few_calls = true,
	};
	return view_mmap(v, MAP_FIXED_NOREPLACE) == MAP_FAILED ? -1 : 0;
}

bool is_arena(uint64_t address, uint64_t token) {
	const struct arena *a = arena_of(address);
	return a->address == address && a->token == token;
}

void arena_restore(uint64_t address, size_t size) {
	const struct arena *a = arena_of(address);
	size_t offset = address - (uintptr_t)a->base;
	if (offset < a->limit) {
		size_t length = least(ROUND(size, PAGE), a->limit - offset);
		report(map_range(a, offset, length));
	}
}

static int map_arena(uint64_t address, uint64_t token, uint64_t limit) {
	heap_is_sparse = limit == SPARSE_SIZE;
	char *base = (char *)(heap_is_sparse ? SPARSE_BASE : address);
	struct arena a = {.base = base, .address = address, .token = token, .limit = ROUND_DOWN(limit, UNIT)};
	if (map_range(&a, 0, a.limit) != 0) {
		return -1;
	}

	*arena_of(address) = a;
	if (!heap) {
		heap = (struct heap *)base;
	}
	return 0;
}

/* arenas_start maps the heap that the launcher has created, so that the program can follow pointers without a call first. The
 * variable has ADDRESS:TOKEN:LIMIT for each arena, separated by commas, or ! and the reason why there is no heap. */
void arenas_start(void) {
	const char *text = secure_getenv("DMALLOC_HEAP");
	if (!text) {
		return;
	}
	if (*text == '!') {
		snprintf(failure, sizeof failure, "%s", text + 1);
	}

	int length = 0;
	while (!*failure && *text) {
		uint64_t address, token, limit;
		int fields = sscanf(text, "%" SCNx64 ":%" SCNx64 ":%" SCNx64 "%n", &address, &token, &limit, &length);
		if (fields != 3) {
			strcpy(failure, "the variable DMALLOC_HEAP is invalid; only `dmalloc run -n` should set it");
		} else if (map_arena(address, token, limit) != 0) {
			strcpy(failure, last_error());
		}

		text += length;
		if (!*failure && *text == ',') {
			text++;
		}
	}
}

void arenas_in_child(void) {
	start_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
}

/* create makes a heap for a program that was started without the launcher. It does without a company that is full or down. */
static int create(void) {
	if (rank_count() > 1) {
		return fail(ENOTSUP, "the ranks of mpirun or srun have no common heap; start the program with `dmalloc run -n`");
	}

	uint64_t companies = 1; /* until the first reply */
	for (uint64_t i = 0; i < companies; i++) {
		int fd;
		struct call c = {.request = {.op = NEW_ARENA, .args = {i}}, .receive_fd = &fd};
		if (ctl_call(&c) != 0) {
			continue;
		}

		uint64_t address = c.reply.args[0];
		uint64_t token = c.reply.args[1];
		uint64_t limit = c.reply.args[4];
		companies = c.reply.args[5];
		map_arena(address, token, limit);
		close_fd(fd);
	}
	return heap ? 0 : -1;
}

static int resize(const struct arena *a, size_t size) {
	struct handle h = {.address = a->address, .token = a->token};
	return change_file(&h, SET_MINIMUM_SIZE, size);
}

/* prepare_locked sets ready, or records why it cannot. The caller holds start_lock. */
static void prepare_locked(void) {
	if (*failure) {
		fail(ENOMEM, "%s", failure);
		return;
	}
	if (ready) {
		return;
	}
	if (!heap && create() != 0) {
		return;
	}
	if (resize(arena_of((uintptr_t)heap), PAGE) != 0) {
		return;
	}

	heap->lock.__data.__kind = VITAL;
	ready = true;
	if (user_faults_only && rank_number() == 0) {
		print_line(STDERR_FILENO,
		           "system calls other than read and write can fail with EFAULT (Bad address) on memory from dm_malloc: %s",
		           why_user_faults_only);
	}
}

/* prepare makes the heap usable on its first use, and reports whether it is. */
static bool prepare(void) {
	static _Atomic bool warned;
	if (ready) {
		return true;
	}

	pthread_mutex_lock(&start_lock);
	prepare_locked();
	pthread_mutex_unlock(&start_lock);

	/* The failure is printed, because programs take NULL to mean that the heap is full. */
	if (!ready) {
		fail(ENOMEM, "the heap of dm_malloc is not available: %s", last_error());
		if (!atomic_exchange(&warned, true)) {
			print_line(STDERR_FILENO, "%s", last_error());
		}
	}
	return ready;
}

bool arena_contains(struct arena *a, size_t offset) {
	if (offset >= a->limit || !prepare()) {
		return false;
	}
	size_t size = heap->units[a - arenas] * UNIT;
	a->size = size;
	return offset < size;
}

static uint64_t *bitmap(const struct arena *a) {
	return (uint64_t *)(a->base + PAGE);
}

static struct ranges *ranges(const struct arena *a) {
	return (struct ranges *)(a->base + PAGE);
}

/* first_unit returns the first unit after an arena's first page, and its bitmap or ranges. */
static size_t first_unit(const struct arena *a) {
	size_t units = a->limit / UNIT;
	size_t size = heap_is_sparse ? ranges_size(units) : ROUND(units, 64) / 8;
	return ROUND(PAGE + size, UNIT) / UNIT;
}

static bool is_used(const struct arena *a, size_t unit) {
	return (bitmap(a)[unit / 64] >> (unit % 64)) & 1;
}

size_t next_used(const struct arena *a, size_t unit) {
	if (heap_is_sparse) {
		return ranges_next(ranges(a), unit);
	}
	for (; unit < heap->units[a - arenas]; unit++) {
		if (is_used(a, unit)) {
			return unit;
		}
	}
	return SIZE_MAX;
}

static void flip(const struct arena *a, size_t first, size_t n) {
	if (heap_is_sparse) {
		ranges_flip(ranges(a), first, first + n);
		return;
	}
	for (size_t unit = first; unit < first + n; unit++) {
		bitmap(a)[unit / 64] ^= 1ULL << (unit % 64);
	}
}

/* first_fit returns the first of n free units. They extend past the end of the arena if it has no such range. */
static size_t first_fit(const struct arena *a, size_t n) {
	size_t first = first_unit(a);
	if (heap_is_sparse) {
		/* A process looks at the headers of its runs even after collect has freed them. Longer runs keep away from those
		 * addresses, because the program could make the page of an old header inaccessible. */
		return ranges_first_fit(ranges(a), n == 1 ? first : LONG_RUNS, n);
	}

	size_t end = heap->units[a - arenas];
	for (size_t unit = first; unit < end && unit - first < n; unit++) {
		if (bitmap(a)[unit / 64] == UINT64_MAX) {
			unit |= 63; /* skip the rest of a full word */
			first = unit + 1;
		} else if (is_used(a, unit)) {
			first = unit + 1;
		}
	}
	return first;
}

static void release(struct run *r) {
	struct arena *a = arena_of((uintptr_t)r);
	r->owner = 0;
	r->magic = 0;
	flip(a, (size_t)((char *)r - a->base) / UNIT, r->units);
	heap->freed += r->units;
}

/* trim gives the pages of a sparse heap's large gaps back to the cluster, once enough has been freed. */
static void trim(void) {
	if (!heap_is_sparse || heap->freed < MOST_FREED) {
		return;
	}
	heap->freed = 0;

	const struct arena *a = arenas;
	size_t first = ranges_first_fit(ranges(a), first_unit(a), MIN_DISCARD);
	while (first < heap->touched[0]) {
		size_t end = least(next_used(a, first), heap->touched[0]);
		discard_pages(a->base + first * UNIT, (end - first) * UNIT); /* after a failure, the pages merely stay in use */
		first = ranges_first_fit(ranges(a), end, MIN_DISCARD);
	}
}

/* is_empty reports whether a run has small blocks, and all of them are free. */
static bool is_empty(const struct run *r) {
	uint32_t i = 0;
	while (i < r->count && r->states[i] == FREE_BLOCK) {
		i++;
	}
	return i > 0 && i == r->count;
}

/* release_if_empty frees a run of small blocks if they are all free, unless its owner has locked it. */
static void release_if_empty(struct run *r, uint64_t owner) {
	if (!is_empty(r)) {
		return;
	}
	if (!atomic_compare_exchange_strong(&r->owner, &owner, owner | RUN_LOCKED)) {
		return;
	}

	/* The owner may have taken a block before the run was locked. */
	if (is_empty(r)) {
		release(r);
	} else {
		r->owner = owner;
	}
}

/* collect frees the empty runs of small blocks, whichever rank owns them. It returns how many runs it has looked at. */
static size_t collect(void) {
	size_t runs = 0;
	for (struct arena *a = arenas; a < arenas + ARENAS; a++) {
		size_t unit = a->base ? next_used(a, 0) : SIZE_MAX;
		while (unit != SIZE_MAX) {
			struct run *r = (struct run *)(a->base + unit * UNIT);
			uint64_t owner = r->owner & ~RUN_LOCKED;
			unit = next_used(a, unit + r->units);
			release_if_empty(r, owner);
			runs++;
		}
	}
	return runs;
}

/* grow extends an arena so that n units fit. It adds half of the heap's size if it can, because a resize may save all modified
 * pages. */
static bool grow(struct arena *a, size_t n, size_t total) {
	size_t needed = first_fit(a, n) + n;
	size_t most = a->limit / UNIT;
	size_t wanted = heap->units[a - arenas] + greatest(total / 2, MIN_GROWTH);
	if (needed > most) {
		return false;
	}

	/* While the company lacks the space, ask for a quarter of the surplus. */
	wanted = least(greatest(wanted, needed), most);
	while (resize(a, wanted * UNIT) != 0) {
		if (wanted == needed || errno != ENOSPC) {
			return false;
		}
		wanted = needed + (wanted - needed) / 4;
	}
	heap->units[a - arenas] = (uint32_t)wanted;
	return true;
}

static struct arena *with_space(size_t n) {
	for (struct arena *a = arenas; a < arenas + ARENAS; a++) {
		if (a->base && first_fit(a, n) + n <= heap->units[a - arenas]) {
			return a;
		}
	}
	return NULL;
}

/* smallest_untried returns the index of the smallest arena whose bit is not set in tried, or -1. */
static int smallest_untried(uint64_t tried) {
	int best = -1;
	for (int i = 0; i < ARENAS; i++) {
		bool candidate = arenas[i].base && !((tried >> i) & 1);
		if (candidate && (best < 0 || heap->units[i] < heap->units[best])) {
			best = i;
		}
	}
	return best;
}

/* make_space tries to grow the arenas, from the smallest to the largest. */
static struct arena *make_space(size_t n) {
	size_t total = 0;
	bool fits = false;
	for (int i = 0; i < ARENAS; i++) {
		total += heap->units[i];
		fits |= first_unit(&arenas[i]) + n <= arenas[i].limit / UNIT;
	}

	/* This is the reason for a failure, unless a resize gives another. */
	const char *reason = fits ? "the heap is full" : "the block is larger than any company (shard) of the heap";
	fail(ENOMEM, "%s; start the cluster with a larger `--memory`", reason);

	uint64_t tried = 0;
	for (int i = smallest_untried(tried); i >= 0; i = smallest_untried(tried)) {
		if (grow(&arenas[i], n, total)) {
			return &arenas[i];
		}
		tried |= 1ULL << i;
	}
	fail(ENOMEM, "cannot allocate shared memory: %s", last_error());
	return NULL;
}

/* dense_space returns an arena in which n units fit, or NULL. */
static struct arena *dense_space(size_t n) {
	struct arena *a = with_space(n);
	if (a) {
		return a;
	}
	collect();
	return with_space(n) ?: make_space(n);
}

/* sparse_space is like dense_space. A sparse arena does not fill up, so it is collected at intervals that are proportional to
 * the cost. A large block that reuses addresses does not count towards them. */
static struct arena *sparse_space(size_t n) {
	struct arena *a = arenas;
	bool counts = n == 1 || first_fit(a, n) + n > heap->units[0];
	if (counts && n > heap->credit) {
		heap->credit = greatest(collect() / 2, MIN_GROWTH);
		trim();
	} else if (counts) {
		heap->credit -= n;
	}

	size_t end = first_fit(a, n) + n;
	if (end > a->limit / UNIT) {
		fail(ENOMEM, "it has reserved too much of the heap's %zu TiB of addresses; make it reserve less", a->limit >> 40);
		return NULL;
	}
	heap->units[0] = (uint32_t)greatest(heap->units[0], end);
	return a;
}

static void write_header(struct run *r, const struct arena *a, const struct run_spec *spec) {
	/* The new owner is set last, because a previous owner may still look at the run. */
	r->owner = 0;
	r->units = spec->units;
	r->class = spec->class;
	r->size = spec->size;
	r->count = spec->size ? (uint32_t)(UNIT - PAGE) / spec->size : 0;
	r->inverse = spec->size ? UINT32_MAX / spec->size + 1 : 0;
	memset(r->states, FREE_BLOCK, sizeof r->states);
	r->magic = magic_of(r, a);
	r->owner = spec->owner;
}

/* carve allocates a run, and returns in dirty how many of its units may not be zero. The caller holds the lock. */
static struct run *carve(const struct run_spec *spec, size_t *dirty) {
	size_t n = spec->units;
	struct arena *a = heap_is_sparse ? sparse_space(n) : dense_space(n);
	if (!a) {
		return NULL;
	}

	size_t first = first_fit(a, n);
	size_t touched = heap->touched[a - arenas];
	flip(a, first, n);
	*dirty = touched > first ? least(touched - first, n) : 0;
	heap->touched[a - arenas] = (uint32_t)greatest(touched, first + n);
	heap->freed -= least(heap->freed, *dirty);

	struct run *r = (struct run *)(a->base + first * UNIT);
	write_header(r, a, spec);
	return r;
}

static void zero(struct run *r, size_t units) {
	if (!r || units == 0) {
		return;
	}

	/* Writing zeros is fastest for a few pages that are here. Otherwise it would fetch pages, or touch new ones. */
	char *start = (char *)(r + 1);
	size_t size = units * UNIT - PAGE;
	bool discarded = heap_is_sparse && !is_small_and_here(start, size) && discard_pages(start, size);
	if (!discarded) {
		memset(start, 0, size);
	}
}

struct run *run_alloc(const struct run_spec *spec, bool zeroed) {
	size_t dirty = 0;
	int error = errno;
	if (!prepare()) {
		return NULL;
	}

	pthread_mutex_lock(&heap->lock);
	struct run *r = carve(spec, &dirty);
	pthread_mutex_unlock(&heap->lock);

	zero(r, zeroed ? dirty : 0);
	errno = r ? error : ENOMEM;
	return r;
}

bool run_free(struct run *r) {
	pthread_mutex_lock(&heap->lock);
	bool used = run_of(r) && !r->count;
	if (used) {
		release(r);
		trim();
	}
	pthread_mutex_unlock(&heap->lock);
	return used;
}

void *shared_root(size_t size) {
	size_t dirty = 0;
	if (!prepare()) {
		return NULL;
	}

	pthread_mutex_lock(&heap->lock);
	if (!heap->root) {
		struct run *r = carve(&(struct run_spec){.units = units_for(size)}, &dirty);
		zero(r, dirty);
		heap->root = r ? r + 1 : NULL;
		heap->root_size = size;
	}
	void *root = heap->root;
	size_t known = heap->root_size;
	pthread_mutex_unlock(&heap->lock);

	if (size > known) {
		fail(EINVAL, "cannot get a root block of %zu bytes: the first call of dm_root created it with %zu", size, known);
		return NULL;
	}
	return root;
}

bool is_root(const void *p) {
	return p == heap->root;
}
