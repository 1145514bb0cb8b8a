/* Rank 0 puts ranges of numbers in a bounded queue, and the other ranks count the primes in them.
 *
 *     dmalloc run -n 3 -- ./queue RANGES */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include <dmalloc.h>

enum { CAPACITY = 8, RANGE = 10000 };

struct range {
	long first, end;
};

struct shared {
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t changed;
	struct range *queue[CAPACITY];
	long added, taken, finished, primes;
};

static void *must(void *p) {
	if (p == NULL) {
		fprintf(stderr, "queue: %s\n", dm_error());
		exit(1);
	}
	return p;
}

static void produce(struct shared *s, long ranges) {
	for (long i = 0; i < ranges; i++) {
		struct range *r = must(dm_malloc(sizeof *r));
		*r = (struct range){i * RANGE, (i + 1) * RANGE};
		pthread_mutex_lock(&s->lock);
		while (s->added - s->taken == CAPACITY)
			pthread_cond_wait(&s->changed, &s->lock);
		s->queue[s->added++ % CAPACITY] = r;
		pthread_cond_broadcast(&s->changed);
		pthread_mutex_unlock(&s->lock);
	}
	pthread_mutex_lock(&s->lock);
	while (s->finished < ranges)
		pthread_cond_wait(&s->changed, &s->lock);
	printf("%ld primes below %ld\n", s->primes, ranges * RANGE);
	pthread_mutex_unlock(&s->lock);
}

static long count_primes(const struct range *r) {
	long primes = 0;
	for (long n = r->first < 2 ? 2 : r->first; n < r->end; n++) {
		long divisor = 2;
		while (divisor * divisor <= n && n % divisor != 0)
			divisor++;
		primes += divisor * divisor > n;
	}
	return primes;
}

static void consume(struct shared *s, long ranges) {
	pthread_mutex_lock(&s->lock);
	while (s->taken < ranges) {
		if (s->taken == s->added) {
			pthread_cond_wait(&s->changed, &s->lock);
			continue;
		}
		struct range *r = s->queue[s->taken++ % CAPACITY];
		pthread_mutex_unlock(&s->lock);
		long primes = count_primes(r);
		dm_free(r);
		pthread_mutex_lock(&s->lock);
		s->primes += primes;
		s->finished++;
		pthread_cond_broadcast(&s->changed);
	}
	pthread_mutex_unlock(&s->lock);
}

int main(int argc, char **argv) {
	if (dm_ranks() < 2) {
		fprintf(stderr, "queue: at least 2 ranks are required\n");
		return 2;
	}
	(dm_rank() == 0 ? produce : consume)(must(dm_root(sizeof(struct shared))), argc > 1 ? atol(argv[1]) : 100);
	return 0;
}
