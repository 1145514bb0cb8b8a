/* pthread read-write locks in shared memory. As in libc, they prefer readers unless their kind says otherwise. */
#include "waiting.h"

/* The fields are those that libc leaves zero in an unlocked lock. */
struct __attribute__((may_alias)) rwlock {
	uint64_t unused[2];
	_Atomic uint64_t writer; /* its owner ID */
	uint64_t unused_too[2];
	_Atomic uint64_t word; /* the number of readers, and flags */
	unsigned kind;
};
_Static_assert(sizeof(struct rwlock) <= sizeof(pthread_rwlock_t), "a read-write lock must fit");

#define READERS 0xffffffffULL
#define WRITER (1ULL << 32)
#define WAITERS (1ULL << 33)
#define RESERVED (1ULL << 34) /* a preferred writer waits, so no more readers may enter */

/* must_wait reports whether a thread cannot take a lock whose word has a value. */
static bool must_wait(uint64_t word, bool write) {
	if (write) {
		return word & (WRITER | READERS);
	}
	if (word & READERS) {
		return word & RESERVED;
	}
	return word & WRITER;
}

/* Without a limit, lock does not wait. */
static int lock(pthread_rwlock_t *rwlock, const struct object *o, bool write, const struct limit *l) {
	struct rwlock *x = (struct rwlock *)rwlock;
	uint64_t me = own_slot()->id;
	if (l && !is_wait_clock(l->clock)) {
		return EINVAL;
	}

	for (;;) {
		uint64_t word = atomic_fetch_add(&x->word, 0); /* a write gets the page in one fault instead of two */
		bool preferred = write && x->kind == PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP;
		uint64_t reserve = preferred ? RESERVED : 0;
		if (!write && (word & READERS) == READERS) {
			return EAGAIN;
		}

		if (!must_wait(word, write)) {
			uint64_t taken = word + (write ? WRITER : 1);
			if (!atomic_compare_exchange_strong(&x->word, &word, taken)) {
				continue;
			}
			if (write) {
				x->writer = me;
			}
			return 0;
		}

		if (!l) {
			return EBUSY;
		}
		if (x->writer == me) {
			return EDEADLK;
		}
		int result = object_wait(o, &x->word, word, WAITERS | reserve, l);
		if (result == 0 || result == EINTR) {
			continue;
		}

		/* A writer that gives up withdraws the reservation. Other writers wake, and make it again. */
		uint64_t old = atomic_fetch_and(&x->word, ~reserve);
		if (old & reserve) {
			object_wake(o, true);
		}
		return result;
	}
}

FIND_ORIGINAL(pthread_rwlock_unlock)
PUBLIC int pthread_rwlock_unlock(pthread_rwlock_t *rwlock) {
	struct object o;
	if (!is_shared(rwlock, &o)) {
		return ORIGINAL(pthread_rwlock_unlock)(rwlock);
	}

	struct rwlock *x = (struct rwlock *)rwlock;
	uint64_t word = atomic_fetch_add(&x->word, 0);
	if (!(word & (WRITER | READERS))) {
		return EPERM;
	}

	/* The last holder clears the flags too. */
	x->writer = 0;
	uint64_t next;
	do {
		next = (word & READERS) > 1 ? word - 1 : 0;
	} while (!atomic_compare_exchange_strong(&x->word, &word, next));
	if (next == 0 && (word & WAITERS)) {
		object_wake(&o, true);
	}
	return 0;
}

#define LOCK(name, parameters, arguments, write, limit)                                 \
	FIND_ORIGINAL(name)                                                                 \
	PUBLIC int name parameters {                                                        \
		struct object o;                                                                \
		return is_shared(x, &o) ? lock(x, &o, write, limit) : ORIGINAL(name) arguments; \
	}

LOCK(pthread_rwlock_rdlock, (pthread_rwlock_t *x), (x), false, FOREVER)
LOCK(pthread_rwlock_wrlock, (pthread_rwlock_t *x), (x), true, FOREVER)
LOCK(pthread_rwlock_tryrdlock, (pthread_rwlock_t *x), (x), false, NULL)
LOCK(pthread_rwlock_trywrlock, (pthread_rwlock_t *x), (x), true, NULL)
LOCK(pthread_rwlock_timedrdlock, (pthread_rwlock_t *x, const struct timespec *at), (x, at), false, UNTIL(CLOCK_REALTIME, at))
LOCK(pthread_rwlock_timedwrlock, (pthread_rwlock_t *x, const struct timespec *at), (x, at), true, UNTIL(CLOCK_REALTIME, at))
LOCK(pthread_rwlock_clockrdlock, (pthread_rwlock_t *x, clockid_t clock, const struct timespec *at), (x, clock, at), false,
     UNTIL(clock, at))
LOCK(pthread_rwlock_clockwrlock, (pthread_rwlock_t *x, clockid_t clock, const struct timespec *at), (x, clock, at), true,
     UNTIL(clock, at))
