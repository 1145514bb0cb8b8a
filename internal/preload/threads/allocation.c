/* malloc and its variants, on the heap of dm_malloc. They serve the C library and the loader too. */
#include "dmalloc.h"
#include "mappings.h"
#include "shared_malloc.h"

#include <malloc.h>

int *program_errno(void) __asm__("__errno_location");

static __attribute__((cold)) void *failed(size_t size) {
	if (size < IMPOSSIBLE) {
		refuse_allocation(size, "malloc");
	}
	*program_errno() = ENOMEM;
	return NULL;
}

static inline void check_started(void) {
	if (!ranks) {
		refuse(
			"one of its libraries is initialized before dmalloc's; use glibc 2.34 or later, and link no library with -z initfirst");
	}
}

static size_t product(size_t a, size_t b) {
	return __builtin_mul_overflow(a, b, &a) ? SIZE_MAX : a;
}

static inline void *allocate(size_t size) {
	check_started();
	return dm_malloc(size) ?: failed(size);
}

/* A block whose size is a multiple of its alignment has that alignment, up to a page. Beyond that, the result points into a
 * larger block, whose address is stored before it. */
static void *aligned(size_t align, size_t size) {
	if (size >= IMPOSSIBLE || align >= IMPOSSIBLE) {
		return failed(IMPOSSIBLE);
	}
	while (align & (align - 1)) {
		align += align & -align;
	}
	if (align <= PAGE) {
		return allocate(align ? ROUND(size ?: 1, align) : size);
	}
	char *block = allocate(size + align + UNIT), *p = (char *)ROUND((uintptr_t)block + 1, align);
	((char **)p)[-1] = block;
	return p;
}

static char *block_of(void *p) {
	if ((uintptr_t)p % (2 * PAGE)) {
		return p;
	}
	const struct run *r = run_of(p);
	return r && (r->count || p == r + 1) ? p : ((char **)p)[-1];
}

PUBLIC void *malloc(size_t size) {
	return allocate(size);
}
PUBLIC void *memalign(size_t align, size_t size) {
	return aligned(align, size);
}
PUBLIC void *aligned_alloc(size_t align, size_t size) {
	return aligned(align, size);
}
PUBLIC void *valloc(size_t size) {
	return aligned(PAGE, size);
}
PUBLIC void *pvalloc(size_t size) {
	return aligned(PAGE, size);
}

PUBLIC void *calloc(size_t count, size_t size) {
	check_started();
	return dm_calloc(count, size) ?: failed(product(count, size));
}

PUBLIC int posix_memalign(void **into, size_t align, size_t size) {
	if (align < sizeof(void *) || align & (align - 1)) {
		return EINVAL;
	}
	void *p = aligned(align, size);
	if (p) {
		*into = p;
	}
	return p ? 0 : ENOMEM;
}

PUBLIC void free(void *p) {
	if (p) {
		dm_free(block_of(p));
	}
}

static size_t usable(void *p) {
	char *block = block_of(p);
	return shared_size("malloc_usable_size", block) - (size_t)((char *)p - block);
}

PUBLIC size_t malloc_usable_size(void *p) {
	return p ? usable(p) : 0;
}

static void *resize(void *p, size_t size) {
	if (!p) {
		return allocate(size);
	}
	if (size == 0) {
		return dm_free(block_of(p)), NULL;
	}
	if (block_of(p) == p) {
		return dm_realloc(p, size) ?: failed(size);
	}
	void *moved = allocate(size);
	if (moved) {
		memcpy(moved, p, size < usable(p) ? size : usable(p));
		dm_free(block_of(p));
	}
	return moved;
}

PUBLIC void *realloc(void *p, size_t size) {
	return resize(p, size);
}
PUBLIC void *reallocarray(void *p, size_t count, size_t size) {
	return resize(p, product(count, size));
}
