/* Finds out at the program's end whether it has waited much for pages. Each rank asks its node's mapd, which records the waits
 * for each unit of the heap. */
#include "report.h"
#include "clocks.h"
#include "ctlsock.h"
#include "mappings.h"
#include "rpc.h"
#include "waiting.h"

/* The line is printed only if the waits reach both thresholds. */
#define MIN_WAIT SECOND
enum { MIN_PERCENT = 33 }; /* of the waits and the processor time together */

enum { CLASSES = 64 }; /* at least the number of size classes in shared_malloc.c */

/* The time for which this rank's node has waited for the pages of one unit. */
struct unit_wait {
	uint64_t unit;
	int64_t nanoseconds;
};

static int ask_for_waits(const struct arena *arena, struct unit_wait *waits, size_t *count) {
	struct call call = {
		.request = {.op = WAITED_UNITS, .args = {arena->address, arena->token, *count}},
		.into = waits,
		.into_size = *count * sizeof *waits,
	};
	int result = ctl_call(&call);
	*count = result == 0 ? call.reply.args[0] : 0;
	return result;
}

/* waits_in returns the waits in an arena, in ascending order, and stores their number. That is 0 if the arena does not exist, or
 * mapd does not answer. The caller frees the result. */
static struct unit_wait *waits_in(const struct arena *arena, size_t *count) {
	*count = 0;
	if (!arena->base || ask_for_waits(arena, NULL, count) != 0 || *count == 0) {
		return NULL;
	}

	size_t capacity = *count;
	struct unit_wait *waits = __libc_calloc(capacity, sizeof *waits);
	ask_for_waits(arena, waits, count);
	*count = least(*count, capacity);
	return waits;
}

/* total_wait returns the nanoseconds for which this rank has waited for pages. */
static long total_wait(struct rpc *call) {
	(void)call;
	int64_t total = 0;
	for (struct arena *arena = arenas; arena < arenas + COUNT(arenas); arena++) {
		size_t count;
		struct unit_wait *waits = waits_in(arena, &count);
		for (size_t i = 0; i < count; i++) {
			total += waits[i].nanoseconds;
		}
		__libc_free(waits);
	}
	return total;
}

/* A ranking keeps the run with the longest wait so far. Runs of small blocks count together for each size class. */
struct ranking {
	struct run *hottest;
	int64_t longest;
	int64_t by_class[CLASSES];
};

static void rank_run(struct ranking *ranking, struct run *run, int64_t wait) {
	if (run->count > 0) {
		int64_t *of_class = &ranking->by_class[run->class % CLASSES];
		*of_class += wait;
		wait = *of_class;
	}
	if (wait > ranking->longest) {
		ranking->longest = wait;
		ranking->hottest = run;
	}
}

static void rank_arena(struct ranking *ranking, struct arena *arena) {
	size_t count;
	struct unit_wait *waits = waits_in(arena, &count);

	/* Looking at a run can cost a page fault, so the search ends at the last unit with a wait. */
	size_t end = 0;
	for (size_t i = 0; i < count;) {
		size_t first = next_used(arena, end);
		struct run *run = first == SIZE_MAX ? NULL : run_of(arena->base + first * UNIT);
		if (!run) {
			break; /* no run is left, or another thread is changing the heap */
		}

		end = first + greatest(run->units, 1);
		int64_t sum = 0;
		for (; i < count && waits[i].unit < end; i++) {
			sum += waits[i].unit >= first ? waits[i].nanoseconds : 0;
		}
		rank_run(ranking, run, sum);
	}
	__libc_free(waits);
}

/* hottest_run returns the run that this rank has waited for longest, or NULL. */
static long hottest_run(struct rpc *call) {
	(void)call;
	struct ranking ranking = {0};
	for (struct arena *arena = arenas; arena < arenas + COUNT(arenas); arena++) {
		rank_arena(&ranking, arena);
	}
	return (long)ranking.hottest;
}

static void describe_run(char *text, size_t size, const struct run *run) {
	if (!run) {
		snprintf(text, size, "memory that is free now");
	} else if (run->count > 0) {
		snprintf(text, size, "blocks of up to %u bytes from malloc", run->size);
	} else if (*label_of(run)) {
		snprintf(text, size, "%.100s", label_of(run));
	} else {
		size_t kib = (run->units * UNIT - PAGE) / 1024;
		snprintf(text, size, "the block of %zu KiB at %p", kib, (void *)(run + 1));
	}
}

static void report_waits(void) {
	int64_t total = 0;
	int64_t longest = 0;
	int slowest_rank = 0;
	for (int i = 0; i < ranks; i++) {
		int64_t wait = CALL(i, total_wait, 0);
		total += wait;
		if (wait > longest) {
			longest = wait;
			slowest_rank = i;
		}
	}

	if (total < MIN_WAIT) {
		return;
	}
	long percent = 100 * total / (total + cpu_time());
	if (percent < MIN_PERCENT) {
		return;
	}

	const struct run *hottest = (struct run *)CALL(slowest_rank, hottest_run, 0);
	char what[128];
	describe_run(what, sizeof what, hottest);
	job_print("the threads spent %ld%% of their working time waiting for pages, longest for %s; see docs/parallel.md", percent,
	          what);
}

/* The program's exit status is that of rank 0. The launcher ends the other ranks. */
long on_exit_group(struct trap *t) {
	long status = t->args[0];

	if (ranks > 1) {
		report_waits();
	}
	return CALL(0, rpc_syscall, SYS_exit_group, status);
}
