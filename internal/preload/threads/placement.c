/* Places threads in blocks: each rank gets consecutive threads until its processors are busy, starting with rank 0.
 *
 * Threads that are created one after another often work on neighboring data, so blocks keep most shared pages on one machine. The
 * first threads often read the input, and rank 0 has the files. After a round, in which every rank has had its block, the next
 * thread goes to rank 0 again. Any series of threads that is as long as a round is therefore spread over all processors.
 *
 * The main thread is thread 0. With two machines of four processors each:
 *
 *     thread   0 1 2 3   4 5 6 7   8 9 ...
 *     rank     0 0 0 0   1 1 1 1   0 0 ...
 */
#include "placement.h"
#include "machines.h"

enum { MAX_TEAM = 1 << 16 }; /* a larger OMP_NUM_THREADS is ignored */

static SHARED struct {
	PAGED _Atomic unsigned long created; /* the threads so far, without the main thread */
	unsigned long round;                 /* the threads in a round */
	unsigned long total;                 /* the sum of the shares */
	unsigned shares[MAX_RANKS];          /* the relative sizes of the ranks' blocks */
} placement;

/* team_size returns the number of threads that the user has told OpenMP to use, or 0. It cannot call strtol, which needs
 * the thread-local variables of a thread of the C library. */
static unsigned long team_size(void) {
	const char *digit = getenv("OMP_NUM_THREADS") ?: "";
	unsigned long size = 0;
	for (; *digit >= '0' && *digit <= '9'; digit++) {
		size = 10 * size + (unsigned long)(*digit - '0');
		if (size > MAX_TEAM) {
			return 0;
		}
	}
	return size;
}

void placement_start(void) {
	/* A user who runs several ranks on the same processors gains no speed, and wants to see the program spread out. */
	bool equal_shares = machines_overlap();
	for (int i = 0; i < ranks; i++) {
		placement.shares[i] = equal_shares ? 1 : machine_processors(i);
		placement.total += placement.shares[i];
	}

	/* A team with more threads than that still takes only one round, in larger blocks. */
	unsigned long team = team_size();
	placement.round = team > placement.total ? team : placement.total;
}

int place_thread(void) {
	unsigned long number = atomic_fetch_add(&placement.created, 1) + 1;
	unsigned long offset = (number % placement.round) * placement.total / placement.round;

	int chosen = 0;
	while (offset >= placement.shares[chosen]) {
		offset -= placement.shares[chosen];
		chosen++;
	}
	return chosen;
}
