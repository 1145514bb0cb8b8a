#include "waiting.h"
#include "ctlsock.h"
#include "descriptors.h"

#include <sys/socket.h>

enum { FUTEX_WAITV = 449, WAITV_32_BITS = 2 };
enum {
	FIRST_POLL = 100 * 1000,
	LAST_POLL = 50 * 1000 * 1000
}; /* nanoseconds; in between, a pause is about an eighth of the time so far */

static void set_lock_state(struct view *v, const void *state) {
	v->locks = *(const struct lock_state *)state;
}

/* use_locks tells mapd that a view has synchronization objects, before the program first changes one. */
static int use_locks(struct view *v, bool robust) {
	int fd;
	struct call c = {.request = {USE_LOCKS, 0, {v->address, v->token, robust}}, .receive_fd = &fd};
	if (ctl_call(&c)) {
		return -1;
	}
	struct view now;
	sigset_t signals = lock_views();
	int result = board_attach(fd, c.reply.args[2], c.reply.args[3]);
	v->locks = (struct lock_state){c.reply.args[1], c.reply.args[0], robust};
	if (result == 0 && view_find(v->start, 1, &now) && now.claim == v->claim && views_reserve()) {
		views_change(now.start, now.length, set_lock_state, &v->locks);
	}
	unlock_views(&signals);
	close_fd(fd);
	return result;
}

bool locate(const void *p, struct object *o, bool robust) {
	static _Atomic bool unsupported;
	struct view v;
	if (!view_find(p, 1, &v) || v.file || unsupported) {
		return false;
	}
	if (!v.locks.changes || v.locks.changes != board->changes || (robust && !v.locks.robust)) {
		int error = errno;
		if (use_locks(&v, robust || v.locks.robust) && errno == ENOTSUP) {
			if (!atomic_exchange(&unsupported, true)) {
				print_line(
					STDERR_FILENO,
					"locks in shared memory work only within this node, which runs an older dmalloc; upgrade and restart the node");
			}
			return errno = error, false;
		}
		if (!board || !v.locks.changes) {
			(void)*(const volatile char *)p; /* SIGBUS if the memory is gone */
			print_line(STDERR_FILENO, "cannot use the lock at %p in shared memory: %s", p, last_error());
			abort();
		}
		errno = error;
	}
	*o = (struct object){v.address, v.token, v.claim, v.offset + (size_t)((const char *)p - v.start), v.locks};
	return true;
}

static _Atomic uint32_t *bucket_of(const struct object *o) {
	return &board->buckets[(o->address + o->offset) * 0x9e3779b97f4a7c15 >> (64 - BUCKET_BITS)];
}

_Atomic uint32_t *object_arm(const struct object *o, uint32_t *ticket) {
	_Atomic uint32_t *bucket = bucket_of(o);
	*ticket = atomic_fetch_or(bucket, 1) | 1;
	return bucket;
}

int64_t monotonic_now(void) {
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * SECOND + now.tv_nsec;
}

/* Linux restarts a wait without a deadline after a signal handler with SA_RESTART. Only futex_waitv also does so with a timeout.
 */
static long futex_sleep(_Atomic uint32_t *word, uint32_t value, int64_t nanoseconds, bool restart) {
	int64_t end = monotonic_now() + nanoseconds;
	struct timespec at = {end / SECOND, end % SECOND};
	long result =
		restart ? raw(FUTEX_WAITV, ((uint64_t[]){value, (uintptr_t)word, WAITV_32_BITS}), 1, 0, &at, CLOCK_MONOTONIC) : -ENOSYS;
	return result == -ENOSYS || result == -EPERM ? raw(SYS_futex, word, FUTEX_WAIT_BITSET, value, &at, 0, FUTEX_BITSET_MATCH_ANY)
	                                             : result;
}

int doze(_Atomic uint32_t *word, uint32_t value, const struct limit *l) {
	int64_t pause = l->pause > 0 && l->pause < SECOND ? l->pause : SECOND;
	if (l->deadline) {
		struct timespec now;
		if (l->deadline->tv_nsec < 0 || l->deadline->tv_nsec >= SECOND) {
			return EINVAL;
		}
		clock_gettime(l->clock, &now);
		int64_t left = l->deadline->tv_sec < now.tv_sec ? 0
		               : l->deadline->tv_sec > now.tv_sec + 1
		                   ? SECOND
		                   : (l->deadline->tv_sec - now.tv_sec) * SECOND + l->deadline->tv_nsec - now.tv_nsec;
		if (left <= 0) {
			return ETIMEDOUT;
		}
		pause = left < pause ? left : pause;
	}
	int type;
	if (l->cancelable) {
		pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, &type);
	}
	long result = futex_sleep(word, value, pause, !l->deadline);
	if (l->cancelable) {
		pthread_setcanceltype(type, &type);
	}
	return result == -EINTR ? EINTR : 0;
}

/* tell sends a message about an object without waiting, and reports whether it could. It keeps errno. */
static bool tell(uint32_t op, const struct object *o, uint64_t a, uint64_t b) {
	int error = errno, line = own_fd(LINE);
	bool sent = line >= 0 && ctl_send(line, &(struct call){.request = {op, 0, {o->address, o->offset, a, b}}}, MSG_DONTWAIT) == 0;
	errno = error;
	return sent;
}

int object_sleep(const struct object *o, _Atomic uint32_t *bucket, uint32_t ticket, const struct limit *l) {
	if ((board->holding && atomic_exchange(&board->holding, 0)) || (l->holder && !is_local_owner(l->holder))) {
		tell(ASLEEP, o, (uint64_t)raw(SYS_gettid, 0), l->holder);
	}
	return doze(bucket, ticket, l);
}

int object_wait(const struct object *o, _Atomic uint64_t *word, uint64_t seen, uint64_t flags, const struct limit *l) {
	uint32_t ticket;
	_Atomic uint32_t *bucket = object_arm(o, &ticket);
	bool same = (seen & flags) == flags ? *word == seen : atomic_compare_exchange_strong(word, &seen, seen | flags);
	return same ? object_sleep(o, bucket, ticket, l) : 0;
}

int word_wait(_Atomic uint32_t *word, const struct object *o, int op, uint32_t value, const struct timespec *timeout, bool poll) {
	struct limit l = {.clock = op & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC, .deadline = timeout};
	struct timespec end;
	if (timeout && (timeout->tv_sec < 0 || timeout->tv_nsec < 0 || timeout->tv_nsec >= SECOND)) {
		return EINVAL;
	}
	if (timeout && (op & FUTEX_CMD_MASK) == FUTEX_WAIT) { /* relative */
		int64_t start = monotonic_now() + timeout->tv_nsec;
		end = (struct timespec){start / SECOND + (timeout->tv_sec < INT32_MAX ? timeout->tv_sec : INT32_MAX), start % SECOND};
		l = *UNTIL(CLOCK_MONOTONIC, &end);
	}
	uint32_t ticket;
	_Atomic uint32_t *bucket = object_arm(o, &ticket);
	int result = *word == value ? 0 : EAGAIN;
	for (l.pause = poll ? FIRST_POLL : 0; !result && *bucket == ticket && *word == value;
	     l.pause += l.pause < LAST_POLL ? l.pause / 8 : 0) {
		result = object_sleep(o, bucket, ticket, &l);
	}
	return result;
}

bool object_wake(const struct object *o, bool write) {
	int error = errno;
	if (!tell(NOTIFY, o, write, 0)) {
		ctl_call(&(struct call){.request = {WAKE, 0, {o->address, o->claim, o->offset, 1}}});
	}
	errno = error;
	_Atomic uint32_t *bucket = bucket_of(o);
	uint32_t old = *bucket;
	return old & 1 && atomic_compare_exchange_strong(bucket, &old, old + 1) && raw(SYS_futex, bucket, FUTEX_WAKE, INT32_MAX) > 0;
}
