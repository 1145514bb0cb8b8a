#include "report.h"
#include "clocks.h"
#include "ctlsock.h"
#include "mappings.h"
#include "rpc.h"
#include "waiting.h"

#define MIN_WAIT SECOND
enum { MIN_PERCENT = 33, CLASSES = 64 };

/* waits_in returns the nanoseconds for which this rank's node has waited for each unit of an arena. The caller frees the result.
 */
static int64_t *waits_in(struct arena *a, size_t *units) {
	*units = a->base && arena_contains(a, 0) ? a->size / UNIT : 0;
	struct call c = {.request = {WAITED, 0, {(uintptr_t)a->base, a->token, *units, pid_for_mapd}},
	                 .into_size = *units * sizeof(int64_t)};
	if (*units && ctl_call((c.into = __libc_calloc(1, c.into_size), &c))) {
		*units = 0;
	}
	return c.into;
}

static int64_t sum(const int64_t *waits, size_t first, size_t end) {
	int64_t total = 0;
	while (first < end) {
		total += waits[first++];
	}
	return total;
}

static long total_wait(struct rpc *call) {
	(void)call;
	int64_t total = 0;
	for (struct arena *a = arenas; a < arenas + COUNT(arenas); a++) {
		size_t units;
		int64_t *waits = waits_in(a, &units);
		total += sum(waits, 0, units);
		__libc_free(waits);
	}
	return total;
}

/* hottest_run returns the run that this rank has waited for longest, or NULL. Runs of small blocks count together for each size.
 */
static long hottest_run(struct rpc *call) {
	(void)call;
	struct run *hottest = NULL;
	int64_t most = 0, by_class[CLASSES] = {0};
	for (struct arena *a = arenas; a < arenas + COUNT(arenas); a++) {
		size_t units;
		int64_t *waits = waits_in(a, &units);
		while (units > 0 && !waits[units - 1]) {
			units--;
		}
		for (size_t unit = 0, end; unit < units; unit = end) {
			struct run *r = run_of(a->base + unit * UNIT);
			end = r && r->units > 1 ? unit + r->units : unit + 1;
			int64_t wait = r ? sum(waits, unit, end < units ? end : units) : 0;
			if (r && r->count) {
				wait = by_class[r->class % CLASSES] += wait;
			}
			if (wait > most) {
				most = wait, hottest = r;
			}
		}
		__libc_free(waits);
	}
	return (long)hottest;
}

static void describe(char *text, size_t size, const struct run *r) {
	if (!r) {
		snprintf(text, size, "memory that is free now");
	} else if (r->count) {
		snprintf(text, size, "blocks of up to %u bytes from malloc", r->size);
	} else if (*label_of(r)) {
		snprintf(text, size, "%.100s", label_of(r));
	} else {
		snprintf(text, size, "the block of %zu KiB at %p", (r->units * UNIT - PAGE) >> 10, (void *)(r + 1));
	}
}

static void report_waits(void) {
	int64_t total = 0, most = 0;
	int slowest = 0;
	for (int i = 0; i < ranks; i++) {
		int64_t wait = CALL(i, total_wait, 0);
		total += wait;
		if (wait > most) {
			most = wait, slowest = i;
		}
	}
	long percent = total < MIN_WAIT ? 0 : 100 * total / (total + cpu_time());
	if (percent < MIN_PERCENT) {
		return;
	}
	char what[128];
	describe(what, sizeof what, (struct run *)CALL(slowest, hottest_run, 0));
	job_print("the threads spent %ld%% of their working time waiting for pages, longest for %s; see docs/parallel.md", percent,
	          what);
}

long on_exit_group(struct trap *t) {
	if (ranks > 1) {
		report_waits();
	}
	return CALL(0, rpc_syscall, SYS_exit_group, t->args[0]);
}
