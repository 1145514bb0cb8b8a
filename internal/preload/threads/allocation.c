/* malloc and its variants, on the heap of dm_malloc. They serve the C library and the loader too. */
#include "dmalloc.h"
#include "mappings.h"
#include "padding.h"
#include "shared_malloc.h"

#include <malloc.h>

/* In this library, errno is a private variable (see own_calls.c). This function returns the program's. */
int *program_errno(void) __asm__("__errno_location");

/* In a public function, this is the size to allocate for its caller. */
#define PADDED(size) padded(size, __builtin_return_address(0))

/* failed ends the program if it has run out of heap, because natively the request would probably have succeeded. */
static __attribute__((cold)) void *failed(size_t size) {
	if (size < IMPOSSIBLE) {
		refuse_allocation(size, "malloc");
	}
	*program_errno() = ENOMEM;
	return NULL;
}

static inline void check_started(void) {
	if (ranks == 0) {
		refuse("one of its libraries is initialized before dmalloc's; "
		       "use glibc 2.34 or later, and link no library with -z initfirst");
	}
}

static inline void *allocate(size_t size) {
	check_started();
	return dm_malloc(size) ?: failed(size);
}

/* allocate_inside is for an alignment of more than a page. It returns a pointer into a larger block, and stores the address of
 * that block just before the pointer. */
static void *allocate_inside(size_t align, size_t size) {
	char *block = allocate(size + align + UNIT); /* UNIT makes it a large block, with a run of its own */
	char *p = (char *)ROUND((uintptr_t)block + 1, align);
	((char **)p)[-1] = block;
	return p;
}

/* block_of returns the block of dm_malloc for a pointer of the program. The two differ only for a result of allocate_inside. */
static char *block_of(void *p) {
	bool overaligned = (uintptr_t)p % (2 * PAGE) == 0;
	if (!overaligned) {
		return p;
	}

	/* An ordinary block is either small, or follows the header of its run, so it never begins a unit. There, run_of would read
	 * the program's own page, which may be protected. */
	bool begins_unit = (size_t)((char *)p - arena_of((uintptr_t)p)->base) % UNIT == 0;
	const struct run *run = begins_unit ? NULL : run_of(p);
	bool ordinary = run && (run->count > 0 || p == run + 1);
	return ordinary ? p : ((char **)p)[-1];
}

static void *allocate_aligned(size_t align, size_t size) {
	if (size >= IMPOSSIBLE || align >= IMPOSSIBLE) {
		return failed(IMPOSSIBLE);
	}

	/* As in glibc, the alignment is rounded up to a power of two. Each step carries its lowest bit upward. */
	while (has_several_bits(align)) {
		align += align & -align;
	}

	if (align == 0) {
		return allocate(size);
	}
	if (align > PAGE) {
		return allocate_inside(align, size);
	}
	/* Up to a page, a block whose size is a multiple of an alignment has that alignment. */
	return allocate(ROUND(size ?: 1, align));
}

static size_t usable_size(const char *call, void *p) {
	char *block = block_of(p);
	size_t offset = (size_t)((char *)p - block);
	return shared_size(call, block) - offset;
}

/* unprotect undoes the program's mprotect on a block. Natively, the protection of a large block ends when free unmaps it. */
static __attribute__((cold)) void unprotect(char *block) {
	uintptr_t start = ROUND((uintptr_t)block, PAGE);
	uintptr_t end = ROUND_DOWN((uintptr_t)block + shared_size("free", block), PAGE);
	if (start >= end) {
		return;
	}

	/* A signal handler of the program could need the lock too. */
	uint64_t mask = swap_exact_mask(without_sigsys(ALL_SIGNALS));
	lock_mappings();
	unprotect_blocks((char *)start, end - start);
	unlock_mappings();
	set_exact_mask(mask);
}

static inline void release(void *p) {
	char *block = block_of(p);
	if (protects_blocks()) {
		unprotect(block);
	}
	dm_free(block);
}

/* allocate_larger returns a block to replace one of old_size bytes. The size classes of small blocks leave spare space anyway. */
static void *allocate_larger(size_t size, size_t old_size) {
	for (size_t spare = spare_for(old_size); spare >= UNIT && old_size + spare > size; spare /= 2) {
		void *p = dm_malloc(old_size + spare);
		if (p) {
			return p;
		}
	}
	return allocate(size);
}

static void *resize(void *p, size_t size) {
	if (size == 0) {
		release(p);
		return NULL;
	}

	size_t old_size = usable_size("realloc", p);
	bool fits = size <= old_size;
	if (fits && size > old_size / 2) {
		return p;
	}
	void *moved = fits ? dm_malloc(size) : allocate_larger(size, old_size);
	if (!moved) {
		return fits ? p : NULL;
	}

	/* The copy includes pages that the program has made unreadable. */
	if (protects_blocks()) {
		unprotect(block_of(p));
	}
	memcpy(moved, p, least(size, old_size));
	dm_free(block_of(p));
	return moved;
}

PUBLIC void *malloc(size_t size) {
	return allocate(PADDED(size));
}

PUBLIC void *calloc(size_t count, size_t size) {
	check_started();
	size_t total = saturated_product(count, size);
	return dm_calloc(1, PADDED(total)) ?: failed(total);
}

PUBLIC void *realloc(void *p, size_t size) {
	return p ? resize(p, size) : allocate(PADDED(size));
}

PUBLIC void *reallocarray(void *p, size_t count, size_t size) {
	size_t total = saturated_product(count, size);
	return p ? resize(p, total) : allocate(PADDED(total));
}

PUBLIC void free(void *p) {
	if (p) {
		release(p);
	}
}

PUBLIC void *memalign(size_t align, size_t size) {
	return allocate_aligned(align, PADDED(size));
}

PUBLIC void *aligned_alloc(size_t align, size_t size) {
	return allocate_aligned(align, PADDED(size));
}

PUBLIC void *valloc(size_t size) {
	return allocate_aligned(PAGE, size);
}

PUBLIC void *pvalloc(size_t size) {
	return allocate_aligned(PAGE, size);
}

PUBLIC int posix_memalign(void **into, size_t align, size_t size) {
	if (align < sizeof(void *) || has_several_bits(align)) {
		return EINVAL;
	}

	void *p = allocate_aligned(align, PADDED(size));
	if (!p) {
		return ENOMEM;
	}
	*into = p;
	return 0;
}

PUBLIC size_t malloc_usable_size(void *p) {
	return p ? usable_size("malloc_usable_size", p) : 0;
}
