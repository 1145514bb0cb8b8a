/* Checks dm_malloc between ranks, in a small cluster. Rank 0 prints "done". With an argument, it commits that error instead. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <dmalloc.h>

enum { SLOTS = 64, MIB = 1 << 20 };

static struct shared {
	pthread_mutex_t lock;
	pthread_barrier_t barrier;
	int arrived;
	char *_Atomic slots[SLOTS];
	void *list;
} *s;

#define ON(rank, ...) do { pthread_barrier_wait(&s->barrier); if (dm_rank() == rank) { __VA_ARGS__; } pthread_barrier_wait(&s->barrier); } while (0)

/* A block starts with its size, and has a byte that depends on the size everywhere else. */
static char *fill(char *p, size_t size) {
	assert(p && (uintptr_t)p % 16 == 0);
	memset(p, (int)size | 1, size);
	return memcpy(p, &size, sizeof size);
}

static void verify(const char *p, size_t most) {
	size_t size = *(const size_t *)p;
	for (size_t i = sizeof size; i < size && i < most; i++)
		assert(p[i] == (char)(size | 1));
}

/* exchange swaps random blocks with other threads and ranks, and frees or resizes what it gets. */
static void *exchange(void *number) {
	unsigned seed = (unsigned)(dm_rank() * 2 + (long)number);
	for (int i = 0; i < 300; i++) {
		size_t size = 8 + (size_t)rand_r(&seed) % (16u << rand_r(&seed) % 14);
		char *p = dm_calloc(size, 1);
		assert(p && p[0] == 0 && memcmp(p, p + 1, size - 1) == 0);
		if ((p = atomic_exchange(&s->slots[rand_r(&seed) % SLOTS], fill(p, size))) && i % 4 == 0)
			verify(p = dm_realloc(p, size), size);
		else if (p)
			verify(p, SIZE_MAX);
		dm_free(p);
	}
	return NULL;
}

/* exhaust allocates until the heap is full, and returns the number of bytes. */
static size_t exhaust(size_t size) {
	size_t total = 0;
	for (void **p; (p = dm_malloc(size)); total += size)
		*p = s->list, s->list = p;
	assert(errno == ENOMEM && strstr(dm_error(), "--memory"));
	return total;
}

static void free_list(void) {
	for (void **p; (p = s->list); dm_free(p))
		s->list = *p;
}

/* start_other starts a program with a heap of its own. */
static pid_t start_other(void) {
	pid_t other = fork();
	if (other == 0)
		unsetenv("DMALLOC_HEAP"), unsetenv("DMALLOC_RANKS"), execl("/proc/self/exe", "other", "stop", NULL), _exit(1);
	assert(waitpid(other, NULL, WUNTRACED) == other);
	return other;
}

static void among_others(pid_t other) {
	char name[16], *regions[12];
	int covered = 0;
	for (int i = 0; i < 12; i++) {
		sprintf(name, "region%d", i);
		assert((regions[i] = dm_open(name, 4096, DM_CREATE)) && dm_unlink(name) == 0);
		regions[i][0] = 1;
	}
	for (int i = 0; i < 12; i++)
		dm_close(regions[i]), covered += msync(regions[i], 1, MS_ASYNC) == 0;
	assert(covered > 0 && kill(other, SIGKILL) == 0 && wait(NULL) == other);
}

static void commit(const char *error) {
	char *small = dm_malloc(100), *large = dm_malloc(MIB);
	char *p = strstr(error, "small") ? small : strstr(error, "large") ? large : strstr(error, "root") ? dm_root(1) : malloc(1);
	if (strstr(error, "twice"))
		dm_free(p);
	dm_free(p + (strstr(error, "inside") ? 16 : strstr(error, "beyond") ? 8 * MIB : 0));
}

int main(int count, char **words) {
	if (count > 1 && strcmp(words[1], "stop") == 0)
		return !dm_root(1) || raise(SIGSTOP);
	if (count > 1)
		return commit(words[1]), 0;
	s = dm_root(sizeof *s);
	assert(s && dm_root(1) == s && !dm_root(sizeof *s + 1) && errno == EINVAL && !dm_malloc(SIZE_MAX) && !dm_calloc(SIZE_MAX / 2, 4) && errno == ENOMEM);
	pthread_mutex_lock(&s->lock);
	if (!s->arrived++)
		pthread_barrier_init(&s->barrier, NULL, (unsigned)dm_ranks());
	pthread_mutex_unlock(&s->lock);

	pid_t other = 0;
	ON(1, other = start_other());
	s->slots[dm_rank()] = fill(dm_malloc(8), 8);
	ON(0, assert((uintptr_t)s->slots[0] / 4096 != (uintptr_t)s->slots[1] / 4096));
	pthread_t thread;
	pid_t child = dm_rank() == 0 ? fork() : -1;
	pthread_create(&thread, NULL, exchange, (void *)1);
	exchange(NULL);
	pthread_join(thread, NULL);
	if (child == 0)
		exit(0);
	assert(child < 0 || (wait(&count) == child && count == 0));

	/* The kernel can follow a pointer into memory that another rank has just added to the heap. */
	int pipes[2];
	char text[6] = "";
	ON(0, s->list = strcpy((char *)dm_malloc(5 * MIB) + 5 * MIB - 6, "hello"));
	ON(1, assert(pipe(pipes) == 0 && write(pipes[1], s->list, 6) == 6 && read(pipes[0], text, 6) == 6 && strcmp(text, "hello") == 0);
	   dm_free((char *)s->list + 6 - 5 * MIB); s->list = NULL);

	/* With a second object in each company, new allocations get addresses that the heap has mapped for its own growth. */
	ON(1, among_others(other));

	/* What one rank has freed of another's small blocks is available to a third, in another size. */
	ON(0, assert(exhaust(20000) > 8 * MIB));
	ON(1, free_list());
	ON(2, assert(exhaust(MIB) > 8 * MIB); free_list());
	for (int i = 0; i < 2000; i++) { /* far more than the heap has, in total */
		void *blocks[200];
		for (int k = 0; k < 200; k++)
			assert((blocks[k] = dm_malloc(1000)));
		for (int k = 0; k < 200; k++)
			dm_free(blocks[k]);
	}
	ON(0, puts("done"));
}
