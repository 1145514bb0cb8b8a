/* Protects the library's descriptors from the program, and the program's numbers from the library. */
#include "files.h"
#include "descriptors.h"
#include "worker.h"

enum { UNSHARE = 1 << 1 }; /* CLOSE_RANGE_UNSHARE */

static long close_others(unsigned first, unsigned last, int flags) {
	/* A thread cannot have a table of its own, because any worker may make its next call. */
	if (flags & UNSHARE) {
		return -ENOSYS;
	}
	return close_range(first, last, flags) == 0 ? 0 : -errno;
}

bool spare_own_descriptors(long number, const long args[6], long *result) {
	if (number == CLOSE_RANGE) {
		unsigned first = (unsigned)args[0];
		unsigned last = (unsigned)args[1];
		int flags = (int)args[2];
		*result = close_others(first, last, flags);
		return true;
	}

	int fd = (int)args[0];
	int replaced_fd = (int)args[1];
	bool replaces = number == SYS_dup2 || number == SYS_dup3;
	if ((replaces || number == SYS_close) && is_own_fd(fd)) {
		*result = -EBADF;
		return true;
	}
	if (replaces && !own_vacate(replaced_fd)) {
		*result = -EMFILE;
		return true;
	}
	return false;
}

struct isolated {
	int (*function)(void *);
	void *argument;
	int result;
};

static _Noreturn void run_isolated(void *argument) {
	struct isolated *isolated = argument;
	raw(CLOSE_RANGE, 0, ~0U, UNSHARE); /* gives this thread an empty table */
	isolated->result = isolated->function(isolated->argument);
	for (;;) {
		raw(SYS_exit, 0);
	}
}

/* isolate runs a function on a thread that stands in for this one, and so has its errno and its other thread-local variables. */
static int isolate(int (*function)(void *), void *argument) {
	struct isolated isolated = {.function = function, .argument = argument};

	uint64_t mask = swap_exact_mask(ALL_SIGNALS);
	bool started = run_substitute(run_isolated, &isolated);
	set_exact_mask(mask);
	return started ? isolated.result : function(argument);
}

void files_isolate(void) {
	descriptor_isolation = isolate;
}
