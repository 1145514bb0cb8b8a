/* Signal masks in the kernel's form: one 64-bit word, with a bit for each signal. */
#pragma once
#include "base.h"

#define BIT(signal) (1ULL << ((signal) - 1))
#define ALL_SIGNALS (~0ULL)

/* set_exact_mask sets this thread's signal mask. If it blocks SIGSYS, the thread must run only the library's code. */
static inline void set_exact_mask(uint64_t mask) {
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &mask, NULL, sizeof mask);
}

/* swap_exact_mask is like set_exact_mask, and returns the previous mask. */
static inline uint64_t swap_exact_mask(uint64_t mask) {
	uint64_t previous;
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &mask, &previous, sizeof mask);
	return previous;
}

/* without_sigsys makes a mask safe for the program. The kernel kills a thread that makes a trapped call with SIGSYS blocked. */
static inline uint64_t without_sigsys(uint64_t mask) {
	return mask & ~BIT(SIGSYS);
}

/* set_mask sets this thread's signal mask, but leaves SIGSYS unblocked. */
static inline void set_mask(uint64_t mask) {
	set_exact_mask(without_sigsys(mask));
}

/* take_pending removes a signal that is pending for this thread or its process, without waiting. It returns the signal, or a
 * negated error number. info may be NULL. */
static inline long take_pending(int signal, siginfo_t *info) {
	uint64_t set = BIT(signal);
	struct timespec no_wait = {0};
	return raw(SYS_rt_sigtimedwait, &set, info, &no_wait, sizeof set);
}

/* raise_here sends a signal to this thread. */
static inline void raise_here(int signal) {
	long thread = raw(SYS_gettid, 0);
	raw(SYS_tkill, thread, signal);
}
