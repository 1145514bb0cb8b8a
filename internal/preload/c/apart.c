/* Gives each rank its own addresses for private memory. apart.h says why. */
#include "apart.h"
#include "ranks.h"
#include "table.h"

#include <link.h>
#include <sys/personality.h>
#include <ucontext.h>

/* Each rank's stack, private heap and mappings are its number times a spacing away from rank 0's. */
#define STACKS ((char *)0x200000000000)
#define HEAPS ((char *)0x2c0000000000)
#define GIB ((size_t)1 << 30)
#define STACK_SPACING (32 * GIB)
#define HEAP_SPACING (128 * GIB)
#define MMAP_SPACING (64 * GIB)

enum {
	MAX_RANKS = 256,
	FIRST_STACK = 128 << 10, /* the size of the main thread's stack before it grows */
};

#define QUERY_PERSONALITY 0xffffffff /* with this argument, personality changes nothing */

static size_t own_rank(void) {
	return (size_t)rank_number() % MAX_RANKS;
}

static bool has_peers(void) {
	return secure_getenv("DMALLOC_HEAP") && rank_count() > 1;
}

static bool has_same_addresses(void) {
	return has_peers() && (personality(QUERY_PERSONALITY) & ADDR_NO_RANDOMIZE);
}

static char *reserve(size_t size) {
	return sys_mmap(NULL, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
}

/* skip_addresses reserves addresses, so that later mappings are placed below them. Under ulimit -v, it fails. */
static void skip_addresses(size_t size) {
	char *lowest = reserve(size);
	if (lowest == MAP_FAILED) {
		return;
	}

	/* The kernel uses the highest free range that fits, so the gaps between the libraries must be filled too. */
	for (size_t gap = GIB; gap >= PAGE; gap /= 2) {
		char *p = reserve(gap);
		while (p != MAP_FAILED && p > lowest) {
			p = reserve(gap);
		}
		if (p != MAP_FAILED) {
			sys_munmap(p, gap);
		}
	}
}

void ranks_apart(void) {
	if (has_peers() && own_rank() > 0) {
		heap_base = HEAPS + own_rank() * HEAP_SPACING;
	}
	if (has_same_addresses() && own_rank() > 0) {
		skip_addresses(own_rank() * MMAP_SPACING);
	}
}

static int needs_executable_stack(struct dl_phdr_info *object, size_t size, void *unused) {
	(void)size;
	(void)unused;
	for (const ElfW(Phdr) *h = object->dlpi_phdr; h < object->dlpi_phdr + object->dlpi_phnum; h++) {
		if (h->p_type == PT_GNU_STACK && (h->p_flags & PF_X)) {
			return 1;
		}
	}
	return 0;
}

extern void *__libc_stack_end;

/* The arguments of __libc_start_main. */
static struct start {
	void *main;
	int argc;
	void *argv;
	void *init;
	void *fini;
	void *loader_fini;
	void *stack_end;
} start;

static void start_main(void) {
	int (*original)(void *, int, void *, void *, void *, void *, void *) = LOOKUP("__libc_start_main");
	original(start.main, start.argc, start.argv, start.init, start.fini, start.loader_fini, start.stack_end);
}

/* move_stack continues on a stack that grows like the kernel's. It returns if it cannot. */
static void move_stack(void) {
	char *top = STACKS + (own_rank() + 1) * STACK_SPACING;
	char *bottom = top - FIRST_STACK;
	int prot = PROT_READ | PROT_WRITE;
	if (dl_iterate_phdr(needs_executable_stack, NULL)) {
		prot |= PROT_EXEC;
	}

	int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_GROWSDOWN | MAP_FIXED_NOREPLACE;
	if (sys_mmap(bottom, FIRST_STACK, prot, flags, -1, 0) != bottom) {
		return;
	}

	/* Garbage collectors and pthread_getattr_np find the stack by __libc_stack_end, which the loader has made read-only. */
	uintptr_t page = ROUND_DOWN((uintptr_t)&__libc_stack_end, PAGE);
	if (raw(SYS_mprotect, page, PAGE, PROT_READ | PROT_WRITE) != 0) {
		return;
	}
	ucontext_t context;
	if (getcontext(&context) != 0) {
		return;
	}
	start.stack_end = top - sizeof(void *);
	__libc_stack_end = start.stack_end;

	context.uc_stack = (stack_t){.ss_sp = bottom, .ss_size = FIRST_STACK - 2 * sizeof(void *)};
	context.uc_link = NULL;
	makecontext(&context, start_main, 0);
	setcontext(&context);
}

PUBLIC int API(__libc_start_main)(void *main, int argc, void *argv, void *init, void *fini, void *loader_fini, void *stack_end) {
	start = (struct start){main, argc, argv, init, fini, loader_fini, stack_end};
	if (has_same_addresses()) {
		move_stack();
	}
	start_main();
	abort();
}
