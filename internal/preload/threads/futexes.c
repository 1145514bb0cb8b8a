#include "futexes.h"
#include "clocks.h"
#include "waiting.h"

static long wait_on(struct trap *t, const struct object *o) {
	int op = (int)t->args[1];
	const struct timespec *timeout = (struct timespec *)t->args[3];
	struct timespec at;
	if (timeout && (op & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET) {
		at = local_deadline(op & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC, timeout);
		timeout = &at;
	}
	set_mask(*t->mask);
	return -word_wait((_Atomic uint32_t *)t->args[0], o, op, (uint32_t)t->args[2], timeout, false);
}

/* Every wake-up wakes all waiters, as if spuriously. It reports none, because a program may rely on a thread that it was told of.
 */
long on_futex(struct trap *t) {
	_Atomic uint32_t *word = (_Atomic uint32_t *)t->args[0];
	int command = (int)t->args[1] & FUTEX_CMD_MASK;
	struct object o;
	if ((uintptr_t)word % 4 || !is_shared((void *)word, &o)) {
		return (uintptr_t)word % 4 ? -EINVAL : -EFAULT;
	}
	switch (command) {
	case FUTEX_WAIT:
	case FUTEX_WAIT_BITSET:
		return wait_on(t, &o);
	case FUTEX_CMP_REQUEUE:
		if (*word != (uint32_t)t->args[5]) {
			return -EAGAIN;
		}
		/* fall through */
	case FUTEX_REQUEUE:
	case FUTEX_WAKE:
	case FUTEX_WAKE_BITSET:
		object_wake(&o, t->args[2] == 1); /* a single waiter wants a lock, so it will write */
		return 0;
	}
	refuse("it uses futex operation %d%s", command,
	       command == FUTEX_WAKE_OP ? "" : ", as a mutex with priority inheritance does");
}
