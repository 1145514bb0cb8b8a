/* Waiting for and waking a synchronization object in shared memory, between nodes.
 *
 * An object is a 64-bit word with a flag that says that threads wait. Whoever clears the flag wakes all of them. A thread also
 * wakes by itself at least once a second, because the waker may have died between its store and its message. */
#pragma once
#include "board.h"
#include "view.h"

struct object {
	uint64_t address, token, claim, offset; /* of its memory, and its offset there */
	struct lock_state locks;
};

/* A limit says how long a call may wait. */
struct limit {
	clockid_t clock;
	const struct timespec *deadline; /* NULL: forever */
	bool cancelable;
	uint64_t holder; /* the owner ID of the thread that will end the wait, or 0 */
	int64_t pause;   /* nanoseconds after which the thread looks again, if less than a second */
};

#define SECOND 1000000000LL
#define FOREVER (&(struct limit){0})
#define UNTIL(id, at) (&(struct limit){.clock = id, .deadline = at})

static inline bool has_valid_nanoseconds(const struct timespec *t) {
	return t->tv_nsec >= 0 && t->tv_nsec < SECOND;
}

/* locate reports whether p is in shared memory, where libc's functions would not work. It keeps errno, and is async-signal-safe.
 */
bool locate(const void *p, struct object *o, bool robust);
static inline bool is_shared(const void *p, struct object *o) {
	return near_view(p) && locate(p, o, false);
}

/* object_wait sets flags in *word and sleeps, unless *word differs from seen. It returns 0, EINTR, ETIMEDOUT or EINVAL. */
int object_wait(const struct object *o, _Atomic uint64_t *word, uint64_t seen, uint64_t flags, const struct limit *l);

/* word_wait is FUTEX_WAIT or FUTEX_WAIT_BITSET, and returns an error number. With poll, it notices a change without a wake-up. */
int word_wait(_Atomic uint32_t *word, const struct object *o, int op, uint32_t value, const struct timespec *timeout, bool poll);

/* object_wake does not touch the object, which a woken thread may free. With write, the nodes of the waiters start to fetch its
 * page for writing. It reports whether a thread on this node waited. */
bool object_wake(const struct object *o, bool write);

/* These are the steps of object_wait. object_arm marks the object's bucket on the board as awaited, and returns it with its
 * value, the ticket. After checking its condition, the caller passes both to object_sleep, which returns once the bucket has
 * changed. */
_Atomic uint32_t *object_arm(const struct object *o, uint32_t *ticket);
int object_sleep(const struct object *o, _Atomic uint32_t *bucket, uint32_t ticket, const struct limit *l);

/* doze sleeps on a word of this machine, for at most a second. It returns 0, EINTR, ETIMEDOUT or EINVAL. */
int doze(_Atomic uint32_t *word, uint32_t value, const struct limit *l);

int64_t monotonic_now(void);
static inline bool is_wait_clock(clockid_t clock) {
	return clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC;
}
