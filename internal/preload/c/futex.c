/* Futexes in shared memory that libc's functions do not cover. The kernel's would wake only the threads of one machine. */
#include "waiting.h"

#include <threads.h>

FIND_ORIGINAL(syscall)
FIND_ORIGINAL(pthread_once)
FIND_ORIGINAL(mtx_init)
FIND_ORIGINAL(cnd_init)

/* C++ and Rust wait on atomic variables through this function. The wait polls, because libstdc++ counts the waiters in private
 * memory, and so omits the wake-up if all of them are in other processes. */
static __attribute__((noinline)) long futex_near(void *word, long op, long value, long timeout, long other, long bits) {
	static _Atomic bool warned;
	struct object o;
	if ((uintptr_t)word % sizeof(uint32_t) != 0 || !locate(word, &o, false)) {
		return ORIGINAL(syscall)(SYS_futex, word, op, value, timeout, other, bits);
	}

	int command = (int)op & FUTEX_CMD_MASK;
	if (command == FUTEX_WAKE || command == FUTEX_WAKE_BITSET) {
		/* A thread that bypasses libc sleeps in this machine's kernel. */
		long woken = raw(SYS_futex, word, op, value, timeout, other, bits);
		return object_wake(&o, false) + (woken > 0 ? woken : 0);
	}

	int error = ENOSYS;
	if (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET) {
		error = word_wait(word, &o, (int)op, (uint32_t)value, (const struct timespec *)timeout, true);
	} else if (!atomic_exchange(&warned, true)) {
		print_line(STDERR_FILENO,
		           "cannot use futex operation %d on the cluster shared memory at %p: "
		           "only waiting and waking work between nodes; use a pthread mutex",
		           command, word);
	}
	if (error) {
		errno = error;
		return -1;
	}
	return 0;
}

/* The call at the end must be a tail call, because a clone system call may return on another stack. */
#ifndef __SANITIZE_ADDRESS__
PUBLIC long any_syscall(long number, long a, long b, long c, long d, long e, long f) __asm__("syscall");
#endif
PUBLIC long any_syscall(long number, long a, long b, long c, long d, long e, long f) {
	if (number == SYS_futex && near_view((void *)a)) {
		return futex_near((void *)a, b, c, d, e, f);
	}

	/* The cast is for clang, which does not jump to a variadic function. */
	__typeof__(any_syscall) *next = (__typeof__(any_syscall) *)ORIGINAL(syscall);
	TAIL_CALL return next(number, a, b, c, d, e, f);
}

/* await_turn returns when this thread may call libc's pthread_once: it is the first caller, or the function has completed.
 *
 * libc would let the other callers sleep in this machine's kernel, so they poll here. The first caller leaves a value that libc
 * takes for an attempt from before a fork, so libc runs the function. It resets the word if the function is
 * canceled or throws. */
static void await_turn(_Atomic int *once) {
	enum { RUNNING = 1, STALE = -4 }; /* libc's flag, and a count of forks that no process has */
	for (;;) {
		int seen = 0;
		bool first = atomic_compare_exchange_strong(once, &seen, STALE | RUNNING);
		if (first || !(seen & RUNNING)) {
			return;
		}
		nap(1000);
	}
}

PUBLIC int pthread_once(pthread_once_t *once, void (*function)(void)) {
	struct object o;
	if (is_shared(once, &o)) {
		await_turn((_Atomic int *)once);
	}
	return ORIGINAL(pthread_once)(once, function);
}

/* libc implements C11's mutexes and condition variables with internal calls, which cannot be replaced. */
static bool refused(const void *p, const char *type) {
	struct view v;
	if (!view_find(p, 1, &v)) {
		return false;
	}
	print_line(STDERR_FILENO,
	           "cannot use a %s in the cluster shared memory at %p, because C11 does not share it between processes; "
	           "use the pthread type",
	           type, p);
	return true;
}

PUBLIC int mtx_init(mtx_t *mutex, int type) {
	return refused(mutex, "mtx_t") ? thrd_error : ORIGINAL(mtx_init)(mutex, type);
}

PUBLIC int cnd_init(cnd_t *cond) {
	return refused(cond, "cnd_t") ? thrd_error : ORIGINAL(cnd_init)(cond);
}
