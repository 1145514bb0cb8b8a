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

/* waits_in returns the nanoseconds for which this rank's node has waited for each unit of an arena, and stores the number of
 * units. That is 0 if the arena does not exist, or mapd does not answer. The caller frees the result. */
static int64_t *waits_in(struct arena *arena, size_t *units) {
	bool exists = arena->base && arena_contains(arena, 0); /* this also updates its size */
	*units = exists ? arena->size / UNIT : 0;
	if (*units == 0) {
		return NULL;
	}

	size_t size = *units * sizeof(int64_t);
	int64_t *waits = __libc_calloc(1, size);
	struct call call = {
		.request = {.op = WAITED, .args = {(uintptr_t)arena->base, arena->token, *units, pid_for_mapd}},
		.into = waits,
		.into_size = size,
	};
	if (ctl_call(&call) != 0) {
		*units = 0;
	}
	return waits;
}

static int64_t sum(const int64_t *waits, size_t first, size_t end) {
	int64_t total = 0;
	for (size_t unit = first; unit < end; unit++) {
		total += waits[unit];
	}
	return total;
}

/* total_wait returns the nanoseconds for which this rank has waited for pages. */
static long total_wait(struct rpc *call) {
	(void)call;
	int64_t total = 0;
	for (struct arena *arena = arenas; arena < arenas + COUNT(arenas); arena++) {
		size_t units;
		int64_t *waits = waits_in(arena, &units);
		total += sum(waits, 0, units);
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
	size_t units;
	int64_t *waits = waits_in(arena, &units);

	/* Looking for a run can cost a page fault, so the search ends at the last unit with a wait. */
	while (units > 0 && waits[units - 1] == 0) {
		units--;
	}

	size_t unit = 0;
	while (unit < units) {
		struct run *run = run_of(arena->base + unit * UNIT);
		size_t length = run && run->units > 1 ? run->units : 1;
		if (run) {
			rank_run(ranking, run, sum(waits, unit, least(unit + length, units)));
		}
		unit += length;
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
