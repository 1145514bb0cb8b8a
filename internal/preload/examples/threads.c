/* Link an example with this file instead of dmalloc's library, and its ranks become the threads of one ordinary process.
 *
 *     cc -O2 -pthread -I. -o stencil stencil.c threads.c && DMALLOC_RANKS=2 ./stencil */
#include <pthread.h>
#include <stdlib.h>

#include <dmalloc.h>

static __thread int rank;
static int ranks = 1, argument_count;
static char **arguments;

int dm_rank(void) { return rank; }
int dm_ranks(void) { return ranks; }
void *dm_malloc(size_t size) { return malloc(size); }
void *dm_calloc(size_t count, size_t size) { return calloc(count, size); }
void dm_free(void *p) { free(p); }
const char *dm_error(void) { return "out of memory"; }

void *dm_root(size_t size) {
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static void *root;
	pthread_mutex_lock(&lock);
	void *p = root = root ? root : calloc(1, size);
	pthread_mutex_unlock(&lock);
	return p;
}

int main(int argc, char **argv);

static void *run_rank(void *number) {
	rank = (int)(long)number;
	int status = main(argument_count, arguments);
	if (status != 0)
		exit(status);
	return NULL;
}

/* glibc passes the arguments of main to constructors. */
static __attribute__((constructor)) void run_ranks(int argc, char **argv) {
	const char *count = getenv("DMALLOC_RANKS");
	ranks = count && atoi(count) > 0 ? atoi(count) : 1;
	argument_count = argc;
	arguments = argv;
	pthread_t threads[ranks];
	for (long i = 0; i < ranks; i++)
		if (pthread_create(&threads[i], NULL, run_rank, (void *)i) != 0)
			abort();
	for (int i = 0; i < ranks; i++)
		pthread_join(threads[i], NULL);
	exit(0);
}
