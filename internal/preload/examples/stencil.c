/* Heat spreads over a square plate. Each rank computes a band of rows, and all ranks meet at a barrier after each step.
 *
 *     dmalloc run -n 2 -- ./stencil SIZE STEPS */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <dmalloc.h>

struct shared {
	pthread_mutex_t lock; /* a mutex of zeros is ready for use */
	pthread_barrier_t barrier;
	double *grids[2];
};

static void *must(void *p) {
	if (p == NULL) {
		fprintf(stderr, "stencil: %s\n", dm_error());
		exit(1);
	}
	return p;
}

static double now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

int main(int argc, char **argv) {
	long size = argc > 1 ? atol(argv[1]) : 512, steps = argc > 2 ? atol(argv[2]) : 100;
	struct shared *s = must(dm_root(sizeof *s));

	pthread_mutex_lock(&s->lock); /* the first rank to arrive sets up the rest */
	if (s->grids[0] == NULL) {
		pthread_barrier_init(&s->barrier, NULL, dm_ranks());
		for (int i = 0; i < 2; i++)
			s->grids[i] = must(dm_calloc(size * size, sizeof(double)));
	}
	double *from = s->grids[0], *to = s->grids[1];
	pthread_mutex_unlock(&s->lock);

	long first = size * dm_rank() / dm_ranks(), end = size * (dm_rank() + 1) / dm_ranks();
	for (long i = first * size; i < end * size; i++)
		from[i] = to[i] = i % size == 0 ? 100 : 1; /* the left edge is hot */
	pthread_barrier_wait(&s->barrier);

	double began = now();
	for (long step = 0; step < steps; step++) {
		for (long y = first > 0 ? first : 1; y < end && y < size - 1; y++)
			for (long i = y * size + 1; i < (y + 1) * size - 1; i++)
				to[i] = (from[i - 1] + from[i + 1] + from[i - size] + from[i + size]) / 4;
		pthread_barrier_wait(&s->barrier);
		double *old = from;
		from = to;
		to = old;
	}

	if (dm_rank() == 0) {
		fprintf(stderr, "%ld steps took %.6f s\n", steps, now() - began);
		double heat = 0;
		for (long i = 0; i < size * size; i++)
			heat += from[i];
		printf("total heat: %.6f\n", heat);
	}
	return 0;
}
