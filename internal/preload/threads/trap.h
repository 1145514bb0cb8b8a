/* A trap is a system call of the program that the seccomp filter has stopped, so that a handler of the library can carry it out.
 *
 * The handler runs inside a SIGSYS handler, on the thread's trap stack (stacks.h), which is shared memory. It starts with all
 * other signals blocked, and must not call the C library (PRELOAD6).
 *
 * Traps never nest. If a handler unblocks signals, and one arrives that the program catches, that signal is postponed: all
 * signals are blocked again, the handler's wait is cut short, and the program's signal handler starts when the trap has ended. */
#pragma once
#include "job.h"

#include <ucontext.h>

/* The kernel's form of struct sigaction. */
struct action {
	void *function;
	unsigned long flags;
	void (*restorer)(void);
	uint64_t mask;
};

/* A delivery is a signal that has left the kernel's queue, and whose handler in the program has yet to start. */
struct delivery {
	siginfo_t info;
	struct action action;
};

struct trap {
	long number;
	long args[6];        /* a copy of the registers, which a handler may change before it passes the call on */
	ucontext_t *context; /* the thread's registers at the call */
	uint64_t *mask;      /* the program's signal mask for the thread, which takes effect again when the handler returns */
	uint64_t wait_mask;  /* the mask during the call; it differs only in calls such as sigsuspend */

	volatile bool interrupted; /* a signal has been postponed */
	struct delivery postponed;
	void **volatile escape; /* the jump buffer of wait_interruptibly, or NULL */
};

/* current_trap is the trap that this thread is handling, or NULL. It changes only while signals are blocked. */
extern __thread struct trap *current_trap;

/* A handler returns the call's result or a negated error number. After RESTART, the thread makes the call again. */
typedef long handler(struct trap *);
#define RESTART (INT64_MIN + 1)

/* run_here makes the call on this rank. The filter lets it pass, because it comes from the library. */
static inline long run_here(const struct trap *t) {
	return raw6(t->number, t->args[0], t->args[1], t->args[2], t->args[3], t->args[4], t->args[5]);
}

/* run_interruptibly is run_here for a call that may block. A signal interrupts or restarts it as it would natively. */
long run_interruptibly(struct trap *t);

/* wait_interruptibly calls a function that waits, and stores its result. A postponed signal abandons the function at any
 * instruction, so it must hold no lock. wait_interruptibly then returns false. */
bool wait_interruptibly(struct trap *t, long (*wait)(void *), void *argument, long *result);

/* admit_signals lets the pending signals that a mask admits take effect. It reports whether the trap has postponed one.
 * With ALL_SIGNALS, it always returns false, and needs no trap. */
bool admit_signals(uint64_t mask);

/* interrupted_result returns RESTART or -EINTR for a call that was cut short. restartable says that SA_RESTART applies to it. */
long interrupted_result(const struct trap *t, bool restartable);

/* postpone is for a signal handler of the library that has interrupted a trap with this context. It may not return. */
void postpone(struct trap *t, const struct delivery *delivery, ucontext_t *context);
