/* A trap is a system call of the program that the seccomp filter has stopped, so that a handler of the library can carry it out.
 *
 * The handler runs inside a SIGSYS handler, on the stack of the calling thread, which is shared memory. It starts with all other
 * signals blocked. It must not call the C library (PRELOAD6), and should use little stack, because the thread may have little. */
#pragma once
#include "job.h"

#include <ucontext.h>

struct trap {
	long number;
	long args[6];        /* a copy of the registers, which a handler may change before it passes the call on */
	ucontext_t *context; /* the thread's registers at the call */
	uint64_t *mask;      /* the program's signal mask for the thread, which takes effect again when the handler returns */
};

/* A handler returns the call's result or a negated error number. After RESTART, the thread makes the call again. */
typedef long handler(struct trap *);
#define RESTART (INT64_MIN + 1)

/* run_here makes the call on this rank. The filter lets it pass, because it comes from the library. */
static inline long run_here(const struct trap *t) {
	return raw6(t->number, t->args[0], t->args[1], t->args[2], t->args[3], t->args[4], t->args[5]);
}

/* run_interruptibly is run_here for a call that may block. The program's signal handlers can run during it, and afterwards. */
static inline long run_interruptibly(const struct trap *t) {
	set_mask(*t->mask);
	return run_here(t);
}
