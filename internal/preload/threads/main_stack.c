/* Sizes the main thread's stack, and explains an overflow if the stack is smaller than its limit. */
#include "main_stack.h"
#include "home.h"
#include "mappings.h"
#include "rpc.h"
#include "signals.h"

#include <sys/resource.h>

enum {
	UNLIMITED_STACK = 64 << 20, /* the size of the stack if it has no limit */
	GUARD_GAP = 1 << 20,        /* the kernel keeps a stack this far from the mapping below it */
};

/* A raised limit gets at most this much, so that an absurd one leaves the heap's addresses to other uses. */
#define MAX_RAISED_STACK ((size_t)4 << 30)

/* The lock of the mappings guards changes. */
static SHARED struct {
	PAGED char *floor; /* the lowest possible start */
	char *start;
	char *end;
	int prot;
	rlim_t limit;
} stack;

static size_t current_size(void) {
	return (size_t)(stack.end - stack.start);
}

static size_t wanted_size(void) {
	size_t size = stack.limit == RLIM_INFINITY ? UNLIMITED_STACK : stack.limit;
	return ROUND(least(size, (size_t)(stack.end - stack.floor)), PAGE);
}

static bool is_below_limit(void) {
	return current_size() < stack.limit;
}

/* on_overflow explains a crash that would not happen natively. After any other SIGSEGV, the default action ends the program,
 * because the handler has SA_RESETHAND. */
static void on_overflow(int signal, siginfo_t *info, void *context) {
	(void)signal;
	(void)context;

	bool was_sent = info->si_code <= 0;
	const char *address = was_sent ? NULL : info->si_addr;
	bool below_stack = address < stack.start && address >= stack.floor - GUARD_GAP;
	if (below_stack && is_below_limit()) {
		const char *advice = stack.limit == RLIM_INFINITY ? "which cannot be unlimited; set ulimit -s, or RLIMIT_STACK, to a size"
		                                                  : "which cannot grow further; set ulimit -s before it starts";
		refuse("its main thread needs more than %zu MiB of stack, %s", current_size() >> 20, advice);
	}

	/* A fault repeats when the handler returns. A signal that was sent has to be sent again. */
	if (was_sent) {
		raise_here(SIGSEGV);
	}
}

/* watch_for_overflow runs on rank 0. It does not replace the program's own action. */
static long watch_for_overflow(struct rpc *call) {
	(void)call;
	struct action current;
	raw(SYS_rt_sigaction, SIGSEGV, NULL, &current, sizeof current.mask);
	if (current.function == (void *)SIG_DFL) {
		catch_signal(SIGSEGV, on_overflow, SA_ONSTACK | SA_RESETHAND);
	}
	return 0;
}

char *main_stack_start(char *floor, char *end, int prot) {
	struct rlimit limit;
	getrlimit(RLIMIT_STACK, &limit);

	stack.floor = floor + GUARD_GAP;
	stack.end = end;
	stack.prot = prot;
	stack.limit = limit.rlim_cur;
	stack.start = end - wanted_size();
	if (is_below_limit()) {
		watch_for_overflow(NULL);
	}
	return stack.start;
}

static long map_extension(struct rpc *call) {
	char *start = (char *)call->args[0];
	const char *copy = (char *)call->args[1];
	size_t size = (size_t)call->args[2];

	alias(start, copy, size);
	return 0;
}

/* extend adds up to size bytes. Many programs raise their limit without need, so it settles for what the heap has. */
static void extend(size_t size) {
	for (; size > 0; size = ROUND_DOWN(size / 2, PAGE)) {
		char *copy = try_new_pages(size, "the main thread's stack");
		if (!copy) {
			continue;
		}

		char *start = stack.start - size;
		for (int to = 0; to < ranks; to++) {
			CALL(to, map_extension, (long)start, (long)copy, (long)size);
		}
		note_mapping(start, stack.start, READ_WRITE, false);
		protect(range_of(start, size), stack.prot);
		stack.start = start;
		return;
	}
}

void main_stack_follow_limit(void) {
	lock_mappings();
	struct rlimit limit;
	HOME(SYS_getrlimit, RLIMIT_STACK, (long)&limit);
	stack.limit = limit.rlim_cur;

	size_t size = least(wanted_size(), MAX_RAISED_STACK);
	if (size > current_size()) {
		extend(size - current_size());
	}
	if (is_below_limit()) {
		CALL(0, watch_for_overflow, 0);
	}
	unlock_mappings();
}
