/* handoff COUNT SIDE passes a mutex COUNT times between sides 0 and 1. Side 0 prints the median in microseconds on standard error.
 * The sides coordinate through standard input and output, so that only the mutex moves between the nodes. */
#include "bench.h"

#include <dmalloc.h>

static void tell(double time) { CHECK(write(STDOUT_FILENO, &time, sizeof time) == sizeof time); }

static double hear(void) {
	double time;
	CHECK(read(STDIN_FILENO, &time, sizeof time) == sizeof time);
	return time;
}

static int ascending(const void *a, const void *b) { return (*(double *)a > *(double *)b) - (*(double *)a < *(double *)b); }

int main(int argc, char **argv) {
	CHECK(argc == 3);
	int count = atoi(argv[1]), side = atoi(argv[2]);
	alarm(60); /* ends the process if a wakeup is lost */
	if (side == 1)
		hear();
	pthread_mutex_t *mutex = dm_open("bench-handoff", 4096, DM_CREATE);
	CHECK(mutex);
	if (side == 0) {
		pthread_mutexattr_t shared;
		CHECK(pthread_mutexattr_init(&shared) == 0 && pthread_mutexattr_setpshared(&shared, PTHREAD_PROCESS_SHARED) == 0);
		CHECK(pthread_mutex_init(mutex, &shared) == 0 && pthread_mutex_lock(mutex) == 0);
		tell(0);
	}

	double took[count], unlocked, locked;
	for (int i = 0; i < count; i++) {
		if (i % 2 == side) {
			hear();
			usleep(1000); /* the waiter falls asleep; a longer pause lets the CPUs idle deeply, which the baseline does not */
			unlocked = now();
			CHECK(pthread_mutex_unlock(mutex) == 0);
			locked = hear();
			tell(unlocked);
		} else {
			tell(0);
			CHECK(pthread_mutex_lock(mutex) == 0);
			tell(locked = now());
			unlocked = hear();
		}
		CHECK((took[i] = locked - unlocked) > 0);
	}
	if (count % 2 == side)
		CHECK(pthread_mutex_unlock(mutex) == 0 && dm_unlink("bench-handoff") == 0);
	qsort(took, count, sizeof *took, ascending);
	if (side == 0)
		fprintf(stderr, "%.3f\n", took[count / 2] * 1e6);
}
