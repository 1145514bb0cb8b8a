/* Uses the private heap from threads and children, and checks every byte. It says "ready" when its heap is large, and goes on at
 * the end of its input. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <malloc.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#ifdef __SANITIZE_ADDRESS__
#define malloc checked_malloc
#define calloc checked_calloc
#define realloc checked_realloc
#define memalign checked_memalign
#define free checked_free
#define malloc_usable_size checked_malloc_usable_size
void *malloc(size_t), *calloc(size_t, size_t), *realloc(void *, size_t), *memalign(size_t, size_t), free(void *);
size_t malloc_usable_size(void *);
#endif

enum { THREADS = 3, BLOCKS = 200, STEPS = 700, ROW = 64, APART = 8192 };

static struct owner {
	unsigned dice;
	struct block {
		unsigned char *p, mark;
		size_t size;
	} blocks[BLOCKS];
} owners[THREADS];

static _Atomic long *row, forking;

static void expect(const unsigned char *p, size_t size, unsigned char mark) { assert(size == 0 || (*p == mark && memcmp(p, p + 1, size - 1) == 0)); }

static void *churn(void *owner) {
	struct owner *o = owner;
	for (int i = 0; i < STEPS; i++) {
		struct block *b = &o->blocks[rand_r(&o->dice) % BLOCKS];
		size_t most = 8 << rand_r(&o->dice) % 16, size = 1 + rand_r(&o->dice) % most, align = 16;
		int how = rand_r(&o->dice) % 4;
		expect(b->p, b->size, b->mark);
		if (how > 0)
			free(b->p);
		if (how == 0)
			expect(b->p = realloc(b->p, size), size < b->size ? size : b->size, b->mark);
		else if (how == 1)
			expect(b->p = calloc(1, size), size, 0);
		else
			b->p = how == 2 ? malloc(size) : memalign(align <<= rand_r(&o->dice) % 14, size);
		b->size = malloc_usable_size(b->p);
		assert((uintptr_t)b->p >> 40 == 0x54 && (uintptr_t)b->p % align == 0 && b->size >= size);
		memset(b->p, b->mark = 1 + i % 255, b->size);
	}
	return NULL;
}

static void churn_all(void) {
	pthread_t threads[THREADS];
	for (int i = 0; i < THREADS; i++) {
		owners[i].dice += i;
		assert(pthread_create(threads + i, NULL, churn, owners + i) == 0);
	}
	for (int i = 0; i < THREADS; i++)
		pthread_join(threads[i], NULL);
}

static void check_all(void) {
	for (struct owner *o = owners; o < owners + THREADS; o++)
		for (struct block *b = o->blocks; b < o->blocks + BLOCKS; b++)
			expect(b->p, b->size, b->mark);
}

/* Words are counted up one after the other, so a child can tell whether it has them of one instant. */
static void *count_row(void *unused) {
	for (int i = 0; forking; i = (i + 1) % ROW)
		row[i * APART]++;
	return unused;
}

static void child(FILE *open) {
	for (int i = 1; i < ROW; i++)
		assert(row[i * APART] <= row[(i - 1) * APART] && row[i * APART] >= row[0] - 1);
	check_all();
	churn(owners);
	_exit(fputs("a child writes", open) < 0);
}

int main(void) {
	volatile size_t huge = SIZE_MAX / 2;
	assert(!malloc(huge) && errno == ENOMEM && !calloc(huge, 4));
	huge = ((size_t)256 << 30) + 1; // one byte more than a heap may have
	assert(!malloc(huge) && errno == ENOMEM);
	churn_all();
	puts("ready");
	fflush(stdout);
	while (getchar() != EOF) {
	}
	check_all();

	FILE *open = fopen("/dev/null", "w");
	assert(getuid() != 0 || setuid(65534) == 0); /* as servers do */
	pthread_t counter;
	row = calloc(ROW * APART, sizeof *row);
	forking = 1;
	assert(pthread_create(&counter, NULL, count_row, NULL) == 0);
	while (row[0] == 0) {
	}
	for (int i = 0; i < 2; i++)
		if (fork() == 0)
			child(open);
	forking = 0;
	pthread_join(counter, NULL);
	churn_all();
	for (int status; wait(&status) > 0;)
		assert(status == 0);
	check_all();
	puts("done");
}
