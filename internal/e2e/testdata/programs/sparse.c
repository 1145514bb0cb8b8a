/* Reserves, touches and frees memory under --threads. The first argument selects what it does. */
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define PAGE ((size_t)4096)
#define MIB ((size_t)1 << 20)
#define GIB ((size_t)1 << 30)
#define READ_WRITE (PROT_READ | PROT_WRITE)
#define RESERVED (MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE)

#define EXPECT(condition)                                                                                                        \
	do {                                                                                                                         \
		if (!(condition)) {                                                                                                      \
			fprintf(stderr, "line %d: expected %s\n", __LINE__, #condition);                                                     \
			exit(1);                                                                                                             \
		}                                                                                                                        \
	} while (0)

enum { THREADS = 6 }; /* enough to reach every rank */

/* A walk visits one byte in every stride bytes. It expects one value there, and stores another. */
struct walk {
	volatile char *start;
	size_t size;
	size_t stride;
	char expected;
	char stored;
};

static void walk(struct walk w) {
	for (size_t offset = 0; offset < w.size; offset += w.stride) {
		EXPECT(w.start[offset] == w.expected);
		w.start[offset] = w.stored;
	}
}

static pthread_barrier_t all_started;

static void *run_walk(void *w) {
	pthread_barrier_wait(&all_started);
	walk(*(struct walk *)w);
	return NULL;
}

/* walk_everywhere divides a walk among threads. */
static void walk_everywhere(struct walk w) {
	pthread_t threads[THREADS];
	struct walk parts[THREADS];
	pthread_barrier_init(&all_started, NULL, THREADS);
	for (size_t i = 0; i < THREADS; i++) {
		parts[i] = w;
		parts[i].size = w.size / THREADS;
		parts[i].start += i * parts[i].size;
		EXPECT(pthread_create(&threads[i], NULL, run_walk, &parts[i]) == 0);
	}
	for (size_t i = 0; i < THREADS; i++) {
		pthread_join(threads[i], NULL);
	}
	pthread_barrier_destroy(&all_started);
}

/* reserve uses a huge range as the runtimes of Java and JavaScript do. Each way of clearing it must reach all ranks. */
static void reserve(void) {
	size_t size = 600 * GIB;
	for (int round = 0; round < 2; round++) { /* the second reuses the addresses */
		char *p = mmap(NULL, size, PROT_NONE, RESERVED, -1, 0);
		EXPECT(p != MAP_FAILED);
		struct walk w = {.start = p, .size = size, .stride = 10 * GIB, .stored = 1};

		EXPECT(mprotect(p, size, READ_WRITE) == 0);
		walk_everywhere(w);
		EXPECT(madvise(p, size, MADV_DONTNEED) == 0);
		walk(w);
		EXPECT(mmap(p, size, PROT_NONE, RESERVED | MAP_FIXED, -1, 0) == p);
		EXPECT(mmap(p, size, READ_WRITE, RESERVED | MAP_FIXED, -1, 0) == p);
		walk_everywhere(w);
		EXPECT(munmap(p, size) == 0);

		w.start = calloc(1, size);
		walk_everywhere(w);
		free((char *)w.start);
	}

	/* With only one page in each MiB touched, this takes 12 MiB. */
	walk((struct walk){.start = calloc(3, GIB), .size = 3 * GIB, .stride = MIB, .stored = 1});
}

/* The allocator remembers where its freed small blocks were. Those addresses must not become a part of a reservation. */
static void reserve_after_small_blocks(void) {
	enum { BLOCKS = 4096, SIZE = 2048 };
	static void *blocks[BLOCKS];
	for (int round = 0; round < 2; round++) {
		for (size_t i = 0; i < BLOCKS; i++) {
			blocks[i] = malloc(SIZE);
		}
		for (size_t i = 0; i < BLOCKS; i++) {
			free(blocks[i]);
		}
		for (size_t size = GIB; size >= MIB; size /= 2) {
			EXPECT(mmap(NULL, size, PROT_NONE, RESERVED, -1, 0) != MAP_FAILED);
		}
	}
}

/* recycle touches many times size bytes, at ever new addresses, but frees them as it goes. */
static void recycle(size_t size) {
	enum { ROUNDS = 3 };
	char *p = mmap(NULL, ROUNDS * size, READ_WRITE, RESERVED, -1, 0);
	for (size_t i = 0; i < ROUNDS; i++) {
		walk((struct walk){.start = p + i * size, .size = size, .stride = PAGE, .stored = 1});
		EXPECT(madvise(p + i * size, size, MADV_DONTNEED) == 0);
	}

	for (size_t i = 0; i < ROUNDS; i++) {
		/* Small blocks, in a new size class each time. */
		size_t block_size = 1024 << i;
		void **list = NULL;
		for (size_t done = 0; done < size; done += block_size) {
			void **block = memset(malloc(block_size), 1, block_size);
			*block = list;
			list = block;
		}
		while (list) {
			void **next = *list;
			free(list);
			list = next;
		}

		/* A block that is too large for the gap that the last one has left. */
		char *block = calloc(i + 1, GIB);
		walk((struct walk){.start = block + (i + 1) * GIB - size, .size = size, .stride = PAGE, .stored = 1});
		free(block);
	}
}

/* touch fills memory from all ranks, and checks it after a line of input. */
static void touch(size_t size) {
	struct walk w = {.start = calloc(1, size), .size = size, .stride = PAGE, .stored = 1};
	walk_everywhere(w);
	printf("touched %p\n", (void *)w.start);
	fflush(stdout);
	getchar();

	w.expected = 1;
	walk(w);
}

/* A Java runtime does without its file of counters if it cannot map it. */
static void map_java_counters(void) {
	char path[] = "/tmp/hsperfdata_XXXXXX";
	int fd = mkstemp(path);
	EXPECT(fd >= 0 && unlink(path) == 0);
	EXPECT(mmap(NULL, PAGE, READ_WRITE, MAP_SHARED, fd, 0) == MAP_FAILED && errno == ENODEV);
}

int main(int argc, char **argv) {
	size_t size = argc > 2 ? strtoul(argv[2], NULL, 10) * MIB : 0;
	if (strcmp(argv[1], "reserve") == 0) {
		map_java_counters();
		reserve_after_small_blocks();
		reserve();
	} else if (strcmp(argv[1], "recycle") == 0) {
		recycle(size);
	} else if (strcmp(argv[1], "touch") == 0) {
		touch(size);
	} else {
		while (mmap(NULL, 900 * GIB, PROT_NONE, RESERVED, -1, 0) != MAP_FAILED) {
		}
	}
	puts("done");
}
