/* Implements futex with waiting.h, because the kernel's futex would wake only the threads of one machine. */
#include "futexes.h"
#include "clocks.h"
#include "waiting.h"

/* The arguments of word_wait. */
struct wait {
	_Atomic uint32_t *word;
	const struct object *object;
	int op;
	uint32_t value;
	const struct timespec *timeout;
};

static long wait_for_word(void *argument) {
	const struct wait *wait = argument;
	return -word_wait(wait->word, wait->object, wait->op, wait->value, wait->timeout, false);
}

static long wait_on(struct trap *t, const struct object *object) {
	_Atomic uint32_t *word = (_Atomic uint32_t *)t->args[0];
	int op = (int)t->args[1];
	uint32_t value = (uint32_t)t->args[2];
	const struct timespec *timeout = (struct timespec *)t->args[3];

	struct timespec deadline;
	bool absolute = (op & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET;
	if (timeout && absolute) {
		clockid_t clock = (op & FUTEX_CLOCK_REALTIME) ? CLOCK_REALTIME : CLOCK_MONOTONIC;
		deadline = local_deadline(clock, timeout);
		timeout = &deadline;
	}

	struct wait wait = {.word = word, .object = object, .op = op, .value = value, .timeout = timeout};
	long result;
	bool finished = wait_interruptibly(t, wait_for_word, &wait, &result);

	/* Linux restarts only a wait without a timeout. */
	return finished ? result : interrupted_result(t, !timeout);
}

/* wake_all wakes all waiters, to whom that looks like a spurious wake-up. It reports that it woke none, because it cannot count
 * those of other ranks, and a program may rely on a thread that it was told of. */
static long wake_all(const struct object *object, long requested) {
	bool waiter_will_write = requested == 1; /* a single waiter wants a lock */
	object_wake(object, waiter_will_write);
	return 0;
}

long on_futex(struct trap *t) {
	_Atomic uint32_t *word = (_Atomic uint32_t *)t->args[0];
	int command = (int)t->args[1] & FUTEX_CMD_MASK;
	long to_wake = t->args[2];
	uint32_t expected = (uint32_t)t->args[5]; /* only for FUTEX_CMP_REQUEUE */

	if ((uintptr_t)word % sizeof *word != 0) {
		return -EINVAL;
	}
	struct object object;
	if (!is_shared((void *)word, &object)) {
		return -EFAULT;
	}

	switch (command) {
	case FUTEX_WAIT:
	case FUTEX_WAIT_BITSET:
		return wait_on(t, &object);
	case FUTEX_CMP_REQUEUE:
		if (*word != expected) {
			return -EAGAIN;
		}
		return wake_all(&object, to_wake);
	case FUTEX_REQUEUE:
	case FUTEX_WAKE:
	case FUTEX_WAKE_BITSET:
		return wake_all(&object, to_wake);
	}

	const char *example = command == FUTEX_WAKE_OP ? "" : ", as a mutex with priority inheritance does";
	refuse("it uses futex operation %d%s", command, example);
}
