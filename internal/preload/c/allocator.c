/* A block of up to a chunk is small: it belongs to a size class, and is cut from a run of that class. Each thread caches free
 * small blocks, so most calls take no lock. A larger block is a run of its own. */
#include "allocator.h"
#include "heap.h"
#include "pager.h"

#include <link.h>
#include <malloc.h>

enum {
	CLASSES = 40,
	CACHED = 32 << 10, /* bytes of a class that a thread keeps */
};

static struct class {
	_Alignas(64) pthread_mutex_t lock;
	uint32_t partial; /* runs with free blocks */
} classes[CLASSES];

static __thread __attribute__((tls_model("initial-exec"))) struct {
	void *first[CLASSES];  /* a list of free blocks, each of which begins with a pointer to the next */
	int16_t room[CLASSES]; /* how many more blocks the list may take */
	enum { NEW, CACHING, ENDED } state;
} cache;

static pthread_key_t exit_key;

/* A range of machine code. */
struct code {
	uintptr_t start;
	size_t size;
};

/* libc and the loader keep using libc's allocator: in a child, they access their memory before any fork handler runs, when
 * an evicted page cannot be fetched yet. Until the heap has started, all callers count as libc. */
static struct code libc = {.start = 0, .size = UINTPTR_MAX};
static struct code loader;

static inline bool contains(const struct code *code, uintptr_t address) {
	return address - code->start < code->size;
}

static inline bool is_libc(const void *caller) {
	return contains(&libc, (uintptr_t)caller) || contains(&loader, (uintptr_t)caller);
}

#define FROM_LIBC __builtin_expect(is_libc(__builtin_return_address(0)), 0)

/* Classes go in steps of 16 bytes up to 128, and then in four steps for each doubling, up to a chunk. */
static inline unsigned class_of(size_t size) {
	if (size <= 128) {
		return (unsigned)(size - (size > 0)) / 16;
	}

	unsigned log = 63 - (unsigned)__builtin_clzl(size - 1);
	unsigned step = (unsigned)((size - 1) >> (log - 2)) & 3;
	return 8 + 4 * (log - 7) + step;
}

static inline size_t size_of(unsigned class) {
	if (class < 8) {
		return 16 * (class + 1);
	}
	return (size_t)(5 + class % 4) << (class / 4 + 3);
}

/* run_length returns the number of chunks in a run of a class. */
static size_t run_length(unsigned class) {
	if (size_of(class) <= 2048) {
		return 1;
	}
	return size_of(class) <= 8192 ? 4 : 8;
}

static size_t blocks_per_run(unsigned class) {
	return run_length(class) * CHUNK / size_of(class);
}

/* cache_capacity returns how many blocks of a class a thread may cache. */
static int16_t cache_capacity(unsigned class) {
	return (int16_t)(size_of(class) <= 256 ? 128 : CACHED / size_of(class) + 1);
}

/* length_of converts bytes to chunks, rounding up. Unlike ROUND, it cannot overflow. */
static size_t length_of(size_t size) {
	return size / CHUNK + (size % CHUNK != 0);
}

static _Noreturn void invalid(const void *p) {
	print_line(STDERR_FILENO, "invalid free or realloc of %p: the pointer was never allocated, or was already freed", p);
	abort();
}

/* add_run, take_block and give_block need the lock of the class. add_run returns 0 if the heap is full. */
static uint32_t add_run(unsigned class) {
	uint32_t run = heap_alloc(run_length(class), 1, false);
	if (!run) {
		return 0;
	}

	for (uint32_t i = run; i < run + run_length(class); i++) {
		chunks[i].kind = (uint8_t)(SMALL + class);
		chunks[i].first = run;
	}
	chunks[run].freed = 0;
	chunks[run].live = 0;
	chunks[run].carved = 0;
	list_add(&classes[class].partial, run);
	return run;
}

static void *take_block(unsigned class) {
	uint32_t run = classes[class].partial ?: add_run(class);
	if (!run) {
		return NULL;
	}

	/* Take the first free block, which holds the link to the next, or else one that has never been used. */
	struct chunk *c = &chunks[run];
	char *p = chunk_at(run);
	if (c->freed) {
		p += c->freed - 1;
		memcpy(&c->freed, p, sizeof c->freed);
	} else {
		p += c->carved * size_of(class);
		c->carved++;
	}

	c->live++;
	if (c->live == blocks_per_run(class)) {
		list_remove(&classes[class].partial, run);
	}
	return p;
}

static void give_block(unsigned class, char *p) {
	uint32_t *partial = &classes[class].partial;
	uint32_t run = chunks[chunk_of(p)].first;
	struct chunk *c = &chunks[run];
	memcpy(p, &c->freed, sizeof c->freed);
	c->freed = (uint32_t)(p - chunk_at(run)) + 1;

	bool was_full = c->live == blocks_per_run(class);
	c->live--;
	if (was_full) {
		list_add(partial, run);
	}

	/* An empty run returns to the heap, unless no other run of the class has a free block. */
	if (c->live == 0 && (c->next || c->prev)) {
		list_remove(partial, run);
		heap_free(run);
	}
}

/* drain returns blocks from this thread's cache until it has the given room, or is empty. */
static void drain(unsigned class, int room) {
	acquire(&classes[class].lock);
	while (cache.room[class] < room && cache.first[class]) {
		void *p = cache.first[class];
		cache.first[class] = *(void **)p;
		give_block(class, p);
		cache.room[class]++;
	}
	relinquish(&classes[class].lock);
}

static void thread_ends(void *unused) {
	(void)unused;
	cache.state = ENDED;
	for (unsigned class = 0; class < CLASSES; class ++) {
		if (cache.first[class]) {
			drain(class, INT16_MAX);
		}
		cache.room[class] = 0;
	}
}

/* batch returns how many blocks move between a class and this thread's cache at a time. */
static int batch(unsigned class) {
	if (cache.state == NEW) {
		cache.state = CACHING;
		for (unsigned c = 0; c < CLASSES; c++) {
			cache.room[c] += cache_capacity(c);
		}
		pthread_setspecific(exit_key, &cache);
	}
	return cache.state == ENDED ? 0 : cache_capacity(class) / 2;
}

/* allocated ends every allocation that may have enlarged the heap. */
static void *allocated(void *p) {
	pager_consider();
	if (!p) {
		errno = ENOMEM;
	}
	return p;
}

/* refill returns a block, and puts the rest of a batch in this thread's empty cache, as far as the existing runs have blocks. */
static __attribute__((noinline)) void *refill(unsigned class) {
	int n = batch(class);
	acquire(&classes[class].lock);
	void *p = take_block(class);

	void **link = &cache.first[class];
	for (; n > 1 && classes[class].partial; n--) {
		void *block = take_block(class);
		*link = block;
		link = block;
		cache.room[class]--;
	}
	*link = NULL;

	relinquish(&classes[class].lock);
	return allocated(p);
}

static __attribute__((noinline)) void *large(size_t size, size_t align, bool zeroed) {
	uint32_t first = heap_alloc(length_of(size), length_of(align), zeroed);
	return allocated(first ? chunk_at(first) : NULL);
}

static inline void *allocate(size_t size) {
	if (size > CHUNK) {
		return large(size, 1, false);
	}

	unsigned class = class_of(size);
	void *p = cache.first[class];
	if (!p) {
		return refill(class);
	}

	cache.first[class] = *(void **)p;
	cache.room[class]++;
	return p;
}

static size_t usable(const void *p) {
	struct chunk *c = &chunks[chunk_of(p)];
	if (c->kind >= SMALL) {
		return size_of(c->kind - SMALL);
	}
	if (c->kind != LARGE || (uintptr_t)p % CHUNK) {
		invalid(p);
	}
	return c->length * CHUNK;
}

static inline void discard(void *p) {
	unsigned class = chunks[chunk_of(p)].kind - (unsigned)SMALL;
	if (class >= CLASSES) {
		usable(p); /* it aborts unless p is a large block */
		heap_free(chunk_of(p));
		return;
	}

	if (cache.first[class] == p) {
		invalid(p);
	}
	*(void **)p = cache.first[class];
	cache.first[class] = p;
	cache.room[class]--;
	if (cache.room[class] < 0) {
		drain(class, batch(class));
	}
}

static void *resize(void *p, size_t size, bool from_libc) {
	if (!in_heap(p)) {
		return (p || from_libc) ? __libc_realloc(p, size) : allocate(size);
	}

	size_t has = usable(p);
	bool still_suits = size > 0 && size <= has && size >= has / 2;
	if (still_suits) {
		return p;
	}

	bool is_large = has > CHUNK;
	if (is_large && size > CHUNK && heap_resize(chunk_of(p), length_of(size))) {
		return allocated(p);
	}

	if (size == 0) {
		discard(p);
		return NULL;
	}

	/* A large block grows by at least a quarter, so that growing it in small steps copies little. */
	size_t quarter_more = has + has / 4;
	bool small_step = is_large && size > has && size < quarter_more;
	void *moved = allocate(small_step ? quarter_more : size);
	if (moved) {
		memcpy(moved, p, least(size, has));
		discard(p);
	}
	return moved;
}

static void *aligned(size_t align, size_t size, bool from_libc) {
	if (from_libc || has_several_bits(align)) {
		return __libc_memalign(align, size);
	}

	if (size < align) {
		size = align;
	}
	if (size > CHUNK) {
		return large(size, align ? align : 1, false);
	}

	/* A block is aligned if the size of its class is a multiple of the alignment. That of the last class, a chunk, always is. */
	unsigned class = class_of(size);
	while (align && size_of(class) % align != 0) {
		class ++;
	}
	return allocate(size_of(class));
}

PUBLIC void *API(malloc)(size_t size) {
	return FROM_LIBC ? __libc_malloc(size) : allocate(size);
}

PUBLIC void *API(realloc)(void *p, size_t size) {
	return resize(p, size, FROM_LIBC);
}

PUBLIC void *API(reallocarray)(void *p, size_t n, size_t size) {
	return resize(p, saturated_product(n, size), FROM_LIBC);
}

PUBLIC void *API(memalign)(size_t align, size_t size) {
	return aligned(align, size, FROM_LIBC);
}

PUBLIC void *API(aligned_alloc)(size_t align, size_t size) {
	return aligned(align, size, FROM_LIBC);
}

PUBLIC void *API(valloc)(size_t size) {
	return aligned(PAGE, size, FROM_LIBC);
}

PUBLIC void *API(pvalloc)(size_t size) {
	size_t pages = size / PAGE + (size % PAGE != 0);
	return aligned(PAGE, saturated_product(pages, PAGE), FROM_LIBC);
}

PUBLIC void API(free)(void *p) {
	if (in_heap(p)) {
		discard(p);
	} else if (p) {
		__libc_free(p);
	}
}

PUBLIC void *API(calloc)(size_t n, size_t size) {
	if (FROM_LIBC) {
		return __libc_calloc(n, size);
	}

	size_t total = saturated_product(n, size);
	if (total > CHUNK) {
		return large(total, 1, true);
	}
	void *p = allocate(total);
	return p ? memset(p, 0, total) : NULL;
}

PUBLIC int API(posix_memalign)(void **into, size_t align, size_t size) {
	if (align < sizeof(void *) || has_several_bits(align)) {
		return EINVAL;
	}

	void *p = aligned(align, size, FROM_LIBC);
	if (!p) {
		return ENOMEM;
	}
	*into = p;
	return 0;
}

PUBLIC size_t API(malloc_usable_size)(void *p) {
	static size_t (*_Atomic libc_usable_size)(void *);
	if (in_heap(p)) {
		return usable(p);
	}
	if (!p) {
		return 0;
	}

	if (!libc_usable_size) {
		void *library = dlopen("libc.so.6", RTLD_LAZY | RTLD_NOLOAD); /* RTLD_NEXT could find jemalloc's function */
		libc_usable_size = (size_t (*)(void *))dlsym(library, "malloc_usable_size");
	}
	return libc_usable_size(p);
}

/* find_code looks in a loaded object for the code of libc, which it stores in found, and for that of the loader. */
static int find_code(struct dl_phdr_info *object, size_t size, void *found) {
	(void)size;
	for (const ElfW(Phdr) *h = object->dlpi_phdr; h < object->dlpi_phdr + object->dlpi_phnum; h++) {
		if (h->p_type != PT_LOAD || !(h->p_flags & PF_X)) {
			continue;
		}

		struct code code = {.start = object->dlpi_addr + h->p_vaddr, .size = h->p_memsz};
		if (contains(&code, (uintptr_t)__libc_malloc)) {
			*(struct code *)found = code;
		}
		if (object->dlpi_addr == _r_debug.r_ldbase) {
			loader = code;
		}
	}
	return 0;
}

void malloc_start(void) {
	struct code found = libc;
	dl_iterate_phdr(find_code, &found);
	if (pthread_key_create(&exit_key, thread_ends) == 0) {
		libc = found;
	}
}

void malloc_lock(void) {
	for (unsigned class = 0; class < CLASSES; class ++) {
		acquire(&classes[class].lock);
	}
	acquire(&heap_lock);
}

void malloc_unlock(void) {
	relinquish(&heap_lock);
	for (unsigned class = 0; class < CLASSES; class ++) {
		relinquish(&classes[class].lock);
	}
}
