/* A system call of the program that the library carries out. Its handler starts with all signals blocked, except SIGSYS. */
#pragma once
#include "job.h"

#include <ucontext.h>

struct trap {
	long number, args[6];
	ucontext_t *context;
	uint64_t *mask; /* the thread's signal mask, which takes effect again when the handler returns */
};

/* A handler returns the call's result or a negated error number. After RESTART, the thread makes the call again. */
typedef long handler(struct trap *);
#define RESTART (INT64_MIN + 1)

#define BIT(signal) (1ULL << ((signal) - 1))

static inline void set_mask(uint64_t mask) {
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){mask & ~BIT(SIGSYS)}, NULL, sizeof mask);
}

static inline long run_here(const struct trap *t) {
	return raw6(t->number, t->args[0], t->args[1], t->args[2], t->args[3], t->args[4], t->args[5]);
}

/* run_interruptibly makes a call that may block. */
static inline long run_interruptibly(const struct trap *t) {
	set_mask(*t->mask);
	return run_here(t);
}
