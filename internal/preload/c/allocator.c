#include "allocator.h"
#include "heap.h"
#include "pager.h"

#include <link.h>
#include <malloc.h>

enum { CLASSES = 40, CACHED = 32 << 10 }; /* bytes of a class that a thread keeps */

static struct class {
	_Alignas(64) pthread_mutex_t lock;
	uint32_t partial; /* runs with free blocks */
} classes[CLASSES];

static __thread __attribute__((tls_model("initial-exec"))) struct {
	void *first[CLASSES];
	int16_t room[CLASSES];
	enum { NEW, CACHING, ENDED } state;
} cache;

static pthread_key_t exit_key;

/* libc and the loader keep using libc's allocator: in a child, they access their memory before any fork handler runs, when
 * an evicted page cannot be fetched yet. Until the heap has started, all callers count as libc. */
static struct code {
	uintptr_t start, size;
} libc = {0, UINTPTR_MAX}, loader;

static inline bool is_libc(const void *caller) {
	return (uintptr_t)caller - libc.start < libc.size || (uintptr_t)caller - loader.start < loader.size;
}
#define FROM_LIBC __builtin_expect(is_libc(__builtin_return_address(0)), 0)

/* Classes go in steps of 16 bytes up to 128, and then in four steps for each doubling, up to a chunk. */
static inline unsigned class_of(size_t size) {
	if (size <= 128) {
		return (unsigned)(size - (size > 0)) / 16;
	}
	unsigned log = 63 - (unsigned)__builtin_clzl(size - 1);
	return 4 * log - 20 + (unsigned)((size - 1) >> (log - 2) & 3);
}

static inline size_t size_of(unsigned class) {
	return class < 8 ? 16 * (class + 1) : (size_t)(5 + class % 4) << (class / 4 + 3);
}
static size_t run_of(unsigned class) {
	return size_of(class) <= 2048 ? 1 : size_of(class) <= 8192 ? 4 : 8;
}
static size_t blocks_of(unsigned class) {
	return run_of(class) * CHUNK / size_of(class);
}
static int16_t cached(unsigned class) {
	return (int16_t)(size_of(class) <= 256 ? 128 : CACHED / size_of(class) + 1);
}
static size_t length_of(size_t size) {
	return size / CHUNK + (size % CHUNK != 0);
}

static _Noreturn void invalid(const void *p) {
	print_line(STDERR_FILENO, "invalid free or realloc of %p: the pointer was never allocated, or was already freed", p);
	abort();
}

/* take_block and give_block need the lock of the class. */
static void *take_block(unsigned class) {
	uint32_t *partial = &classes[class].partial, run = *partial;
	if (!run) {
		if (!(run = heap_alloc(run_of(class), 1, false))) {
			return NULL;
		}
		for (uint32_t i = run; i < run + run_of(class); i++) {
			chunks[i].kind = (uint8_t)(SMALL + class);
			chunks[i].first = run;
		}
		chunks[run].freed = chunks[run].live = chunks[run].carved = 0;
		list_add(partial, run);
	}
	struct chunk *c = &chunks[run];
	char *p = chunk_at(run) + (c->freed ? c->freed - 1 : c->carved++ * size_of(class));
	if (c->freed) {
		memcpy(&c->freed, p, sizeof c->freed);
	}
	if (++c->live == blocks_of(class)) {
		list_remove(partial, run);
	}
	return p;
}

static void give_block(unsigned class, char *p) {
	uint32_t *partial = &classes[class].partial, run = chunks[chunk_of(p)].first;
	struct chunk *c = &chunks[run];
	memcpy(p, &c->freed, sizeof c->freed);
	c->freed = (uint32_t)(p - chunk_at(run)) + 1;
	if (c->live-- == blocks_of(class)) {
		list_add(partial, run);
	}
	if (c->live == 0 && (c->next || c->prev)) {
		list_remove(partial, run);
		heap_free(run);
	}
}

static void drain(unsigned class, int room) {
	acquire(&classes[class].lock);
	for (void *p; cache.room[class] < room && (p = cache.first[class]); cache.room[class]++) {
		cache.first[class] = *(void **)p;
		give_block(class, p);
	}
	relinquish(&classes[class].lock);
}

static void thread_ends(void *unused) {
	(void)unused;
	cache.state = ENDED;
	for (unsigned class = 0; class < CLASSES; cache.room[class ++] = 0) {
		if (cache.first[class]) {
			drain(class, INT16_MAX);
		}
	}
}

/* batch returns how many blocks move between a class and this thread's cache at a time. */
static int batch(unsigned class) {
	if (cache.state == NEW) {
		cache.state = CACHING;
		for (unsigned c = 0; c < CLASSES; c++) {
			cache.room[c] += cached(c);
		}
		pthread_setspecific(exit_key, &cache);
	}
	return cache.state == ENDED ? 0 : cached(class) / 2;
}

static void *allocated(void *p) {
	pager_consider();
	if (!p) {
		errno = ENOMEM;
	}
	return p;
}

static __attribute__((noinline)) void *refill(unsigned class) {
	int n = batch(class);
	acquire(&classes[class].lock);
	void *p = take_block(class), **last = &cache.first[class];
	for (; n > 1 && classes[class].partial; n--, cache.room[class]--) {
		last = *last = take_block(class);
	}
	*last = NULL;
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
		usable(p);
		heap_free(chunk_of(p));
		return;
	}
	if (cache.first[class] == p) {
		invalid(p);
	}
	*(void **)p = cache.first[class];
	cache.first[class] = p;
	if (--cache.room[class] < 0) {
		drain(class, batch(class));
	}
}

static void *resize(void *p, size_t size, bool libcs) {
	if (!in_heap(p)) {
		return p || libcs ? __libc_realloc(p, size) : allocate(size);
	}
	size_t has = usable(p);
	if (size > 0 && size <= has && size >= has / 2) {
		return p;
	}
	if (has > CHUNK && size > CHUNK && heap_resize(chunk_of(p), length_of(size))) {
		return allocated(p);
	}
	size_t ample =
		has > CHUNK && size > has && size < has + has / 4 ? has + has / 4 : size; /* so that growing by steps copies little */
	void *moved = size ? allocate(ample) : NULL;
	if (moved) {
		memcpy(moved, p, size < has ? size : has);
	}
	if (moved || !size) {
		discard(p);
	}
	return moved;
}

static void *aligned(size_t align, size_t size, bool libcs) {
	if (libcs || align & (align - 1)) {
		return __libc_memalign(align, size);
	}
	if (size < align) {
		size = align;
	}
	if (size > CHUNK) {
		return large(size, align ? align : 1, false);
	}
	unsigned class = class_of(size);
	while (align && size_of(class) % align) {
		class ++;
	}
	return allocate(size_of(class));
}

static size_t product(size_t a, size_t b) {
	return __builtin_mul_overflow(a, b, &a) ? SIZE_MAX : a;
}

PUBLIC void *API(malloc)(size_t size) {
	return FROM_LIBC ? __libc_malloc(size) : allocate(size);
}
PUBLIC void *API(realloc)(void *p, size_t size) {
	return resize(p, size, FROM_LIBC);
}
PUBLIC void *API(reallocarray)(void *p, size_t n, size_t size) {
	return resize(p, product(n, size), FROM_LIBC);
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
	return aligned(PAGE, product(size / PAGE + (size % PAGE != 0), PAGE), FROM_LIBC);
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
	if ((size = product(n, size)) > CHUNK) {
		return large(size, 1, true);
	}
	void *p = allocate(size);
	return p ? memset(p, 0, size) : NULL;
}

PUBLIC int API(posix_memalign)(void **into, size_t align, size_t size) {
	if (align < sizeof(void *) || align & (align - 1)) {
		return EINVAL;
	}
	void *p = aligned(align, size, FROM_LIBC);
	if (p) {
		*into = p;
	}
	return p ? 0 : ENOMEM;
}

PUBLIC size_t API(malloc_usable_size)(void *p) {
	static size_t (*_Atomic libcs)(void *);
	if (in_heap(p)) {
		return usable(p);
	}
	if (p && !libcs) { /* RTLD_NEXT could find jemalloc's */
		libcs = (size_t (*)(void *))dlsym(dlopen("libc.so.6", RTLD_LAZY | RTLD_NOLOAD), "malloc_usable_size");
	}
	return p ? libcs(p) : 0;
}

static int find_code(struct dl_phdr_info *object, size_t size, void *found) {
	(void)size;
	for (const ElfW(Phdr) *h = object->dlpi_phdr; h < object->dlpi_phdr + object->dlpi_phnum; h++) {
		struct code code = {object->dlpi_addr + h->p_vaddr, h->p_memsz};
		if (h->p_type != PT_LOAD || !(h->p_flags & PF_X)) {
			continue;
		}
		if ((uintptr_t)__libc_malloc - code.start < code.size) {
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
