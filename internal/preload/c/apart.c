#include "apart.h"
#include "ranks.h"
#include "table.h"

#include <link.h>
#include <sys/personality.h>
#include <ucontext.h>

#define STACKS ((char *)0x200000000000)
#define HEAPS ((char *)0x2c0000000000)
#define GIB ((size_t)1 << 30)
#define STACK_SPACING (32 * GIB)
#define HEAP_SPACING (128 * GIB)
#define MMAP_SPACING (64 * GIB)

enum { MAX_RANKS = 256, FIRST_STACK = 128 << 10 };

static size_t own_rank(void) {
	return (size_t)rank_number() % MAX_RANKS;
}
static bool has_peers(void) {
	return secure_getenv("DMALLOC_HEAP") && rank_count() > 1;
}
static bool has_same_addresses(void) {
	return has_peers() && personality(0xffffffff) & ADDR_NO_RANDOMIZE;
}

static char *reserve(size_t size) {
	return sys_mmap(NULL, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
}

/* The kernel uses the highest free range that fits, so the gaps between the libraries must be filled too. Under ulimit -v, this
 * fails. */
static void skip_addresses(size_t size) {
	char *lowest = reserve(size), *p;
	for (size_t gap = GIB; lowest != MAP_FAILED && gap >= PAGE; gap /= 2) {
		while ((p = reserve(gap)) != MAP_FAILED && p > lowest) {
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
	(void)size, (void)unused;
	for (const ElfW(Phdr) *h = object->dlpi_phdr; h < object->dlpi_phdr + object->dlpi_phnum; h++) {
		if (h->p_type == PT_GNU_STACK && h->p_flags & PF_X) {
			return 1;
		}
	}
	return 0;
}

extern void *__libc_stack_end;

static struct start {
	void *main;
	int argc;
	void *argv, *init, *fini, *loader_fini, *stack_end;
} start;

static void start_main(void) {
	int (*original)(void *, int, void *, void *, void *, void *, void *) = LOOKUP("__libc_start_main");
	original(start.main, start.argc, start.argv, start.init, start.fini, start.loader_fini, start.stack_end);
}

/* move_stack continues on a stack that grows like the kernel's. It returns if it cannot. */
static void move_stack(void) {
	char *top = STACKS + (own_rank() + 1) * STACK_SPACING, *bottom = top - FIRST_STACK;
	int prot = PROT_READ | PROT_WRITE | (dl_iterate_phdr(needs_executable_stack, NULL) ? PROT_EXEC : 0);
	ucontext_t context;
	if (sys_mmap(bottom, FIRST_STACK, prot, MAP_PRIVATE | MAP_ANONYMOUS | MAP_GROWSDOWN | MAP_FIXED_NOREPLACE, -1, 0) != bottom ||
	    raw(SYS_mprotect, (uintptr_t)&__libc_stack_end / PAGE * PAGE, PAGE, PROT_READ | PROT_WRITE) || getcontext(&context)) {
		return;
	}
	__libc_stack_end = start.stack_end =
		top - sizeof(void *); /* garbage collectors and pthread_getattr_np find the stack by this */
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
