/* Uses of the address space whose output must be the same with and without --threads. The argument names one. */
#define _GNU_SOURCE
#include <assert.h>
#include <malloc.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define PAGE ((size_t)4096)
#define MIB ((size_t)1 << 20)
#define READ_WRITE (PROT_READ | PROT_WRITE)

/* Two ranks on one machine take threads in turn. */
enum { THREADS = 2 };

static void run_thread(void *(*body)(void *), void *argument, const pthread_attr_t *attributes) {
	pthread_t thread;
	assert(pthread_create(&thread, attributes, body, argument) == 0);
	assert(pthread_join(thread, NULL) == 0);
}

static char *map_pages(size_t size, int type) {
	char *p = mmap(NULL, size, READ_WRITE, type | MAP_ANONYMOUS, -1, 0);
	assert(p != MAP_FAILED);
	return p;
}

/* Growing. */

static char *with_realloc(char *p, size_t size) {
	return realloc(p, size + PAGE);
}

static char *with_mremap(char *p, size_t size) {
	p = mremap(p, size, size + PAGE, MREMAP_MAYMOVE);
	assert(p != MAP_FAILED && p[size] == 0);
	return p;
}

/* grow enlarges a buffer page by page, and adds up its sizes whenever it moves. A move every 64 KiB gives 64 times the final size. */
static void grow(char *p, char *(*add_page)(char *, size_t)) {
	const size_t final_size = 8 * MIB;
	size_t moved = 0;
	for (size_t size = PAGE; size < final_size; size += PAGE) {
		uintptr_t before = (uintptr_t)p;
		p = add_page(p, size);
		if ((uintptr_t)p != before) {
			moved += size;
		}
		p[size] = (char)(size / PAGE);
	}

	for (size_t size = PAGE; size < final_size; size += PAGE) {
		assert(p[size] == (char)(size / PAGE));
	}

	/* The kernel moves pages without copying them, so natively the sum means nothing. */
	if (getenv("DMALLOC_RANKS") && moved > 4 * final_size) {
		printf("it copied %zu MiB\n", moved / MIB);
	}
}

static void growing(void) {
	grow(malloc(PAGE), with_realloc);
	grow(map_pages(PAGE, MAP_PRIVATE), with_mremap);

	/* Pages that return after shrinking are zeros. */
	char *p = memset(map_pages(3 * PAGE, MAP_PRIVATE), 'x', 3 * PAGE);
	assert(mremap(p, 3 * PAGE, PAGE, 0) == p);
	assert(mremap(p, PAGE, 2 * PAGE, 0) == p);
	printf("%d %d\n", p[0], p[PAGE]);
}

/* Protection. With the threshold, glibc maps each block separately, and unmaps it in free. */

static void *reuse(void *size) {
	char *volatile block = malloc((size_t)size);
	memset(block, 'x', (size_t)size);
	free(block);
	return NULL;
}

static void reuse_everywhere(size_t size) {
	reuse((void *)size);
	for (int i = 0; i < THREADS; i++) {
		run_thread(reuse, (void *)size, NULL);
	}
}

static void protection(void) {
	const size_t size = MIB / 4;
	assert(mallopt(M_MMAP_THRESHOLD, size / 2) == 1);

	for (size_t align = PAGE; align <= 32 * PAGE; align *= 2) {
		char *block = aligned_alloc(align, size);
		assert(mprotect(block, PAGE, PROT_NONE) == 0);
		assert(mprotect(block + 2 * PAGE, 4 * PAGE, PROT_READ) == 0);
		free(block);
		reuse_everywhere(size + align);
	}

	char *block = memset(valloc(size), 'x', size);
	assert(mprotect(block + PAGE, PAGE, PROT_READ) == 0);
	assert(madvise(block, 3 * PAGE, MADV_DONTNEED) == 0);
	block = realloc(block, 4 * size);
	reuse_everywhere(size);
	printf("%d %d %d %d\n", block[0], block[PAGE], block[2 * PAGE], block[3 * PAGE]);
}

/* Discarding. */

static void *discard(void *pages) {
	volatile char *p = pages;
	p[0] = 'x';
	assert(madvise(pages, PAGE, MADV_DONTNEED) == 0);
	printf("%d\n", p[0]);
	return NULL;
}

static void discarding(void) {
	const size_t stack_size = 48 << 10;
	char *pages = map_pages(PAGE + stack_size, MAP_PRIVATE | MAP_STACK);
	pthread_attr_t small_stack;
	pthread_attr_init(&small_stack);
	assert(pthread_attr_setstack(&small_stack, pages + PAGE, stack_size) == 0);
	for (int i = 0; i < THREADS; i++) {
		run_thread(discard, pages, &small_stack);
	}

	discard(map_pages(PAGE, MAP_SHARED)); /* shared pages keep their contents */
}

/* The main thread's stack. The program starts with a limit of 8 MiB. */

static void *limit_stack(void *size) {
	struct rlimit limit;
	assert(getrlimit(RLIMIT_STACK, &limit) == 0);
	limit.rlim_cur = (rlim_t)size;
	assert(setrlimit(RLIMIT_STACK, &limit) == 0);
	return NULL;
}

static void *increment(void *number) {
	++*(size_t *)number;
	return NULL;
}

/* descend uses so many MiB of stack, and lets other threads write to its deepest frame. */
static size_t descend(size_t mib) {
	volatile size_t frame[MIB / sizeof(size_t)];
	frame[0] = 1;
	if (mib > 1) {
		return descend(mib - 1) + frame[0];
	}
	for (int i = 0; i < THREADS; i++) {
		run_thread(increment, (void *)frame, NULL);
	}
	return frame[0];
}

static void raising(void) {
	limit_stack((void *)(16 * MIB));
	printf("%zu\n", descend(14));

	run_thread(limit_stack, (void *)(24 * MIB), NULL);
	printf("%zu\n", descend(22));

	limit_stack((void *)RLIM_INFINITY);
	printf("%zu\n", descend(48));

	limit_stack((void *)(MIB * MIB)); /* this is more than any heap has */
	printf("%zu\n", descend(72));
}

static void overflowing(void) {
	limit_stack((void *)RLIM_INFINITY);
	printf("%zu\n", descend(80));
}

int main(int argc, char **argv) {
	static const struct {
		const char *name;
		void (*run)(void);
	} checks[] = {
		{"growing", growing},
		{"protection", protection},
		{"discarding", discarding},
		{"raising", raising},
		{"overflowing", overflowing},
	};

	assert(argc > 1);
	for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
		if (strcmp(argv[1], checks[i].name) == 0) {
			checks[i].run();
			return 0;
		}
	}
	return 2;
}
