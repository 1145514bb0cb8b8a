/* POSIX semaphores in shared memory. As in libc, the low half of the first word is the value, so sem_init
 * and sem_getvalue work. */
#include "waiting.h"

#include <limits.h>
#include <semaphore.h>

FIND_ORIGINAL(sem_post)
FIND_ORIGINAL(sem_wait)
FIND_ORIGINAL(sem_trywait)
FIND_ORIGINAL(sem_timedwait)
FIND_ORIGINAL(sem_clockwait)

#define WAITERS (1ULL << 32)

/* Without a limit, take does not wait. */
static int take(sem_t *semaphore, const struct object *o, struct limit *l) {
	_Atomic uint64_t *word = (_Atomic uint64_t *)semaphore;
	int result = l && !is_wait_clock(l->clock) ? EINVAL : 0;
	if (l) {
		l->cancelable = true;
		pthread_testcancel();
	}

	while (result == 0) {
		uint64_t seen = atomic_fetch_add(word, 0); /* a write gets the page in one fault instead of two */
		if ((uint32_t)seen == 0) {
			result = l ? object_wait(o, word, seen, WAITERS, l) : EAGAIN;
		} else if (atomic_compare_exchange_strong(word, &seen, seen - 1)) {
			return 0;
		}
	}
	errno = result;
	return -1;
}

PUBLIC int sem_post(sem_t *semaphore) {
	struct object o;
	if (!is_shared(semaphore, &o)) {
		return ORIGINAL(sem_post)(semaphore);
	}

	_Atomic uint64_t *word = (_Atomic uint64_t *)semaphore;
	uint64_t seen = atomic_fetch_add(word, 0);
	do {
		if ((uint32_t)seen == SEM_VALUE_MAX) {
			errno = EOVERFLOW;
			return -1;
		}
	} while (!atomic_compare_exchange_strong(word, &seen, (uint32_t)seen + 1)); /* this also clears WAITERS */

	if (seen >= WAITERS) {
		object_wake(&o, true);
	}
	return 0;
}

PUBLIC int sem_wait(sem_t *semaphore) {
	struct object o;
	return is_shared(semaphore, &o) ? take(semaphore, &o, FOREVER) : ORIGINAL(sem_wait)(semaphore);
}

PUBLIC int sem_trywait(sem_t *semaphore) {
	struct object o;
	return is_shared(semaphore, &o) ? take(semaphore, &o, NULL) : ORIGINAL(sem_trywait)(semaphore);
}

PUBLIC int sem_timedwait(sem_t *semaphore, const struct timespec *at) {
	struct object o;
	return is_shared(semaphore, &o) ? take(semaphore, &o, UNTIL(CLOCK_REALTIME, at)) : ORIGINAL(sem_timedwait)(semaphore, at);
}

PUBLIC int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *at) {
	struct object o;
	return is_shared(semaphore, &o) ? take(semaphore, &o, UNTIL(clock, at)) : ORIGINAL(sem_clockwait)(semaphore, clock, at);
}
