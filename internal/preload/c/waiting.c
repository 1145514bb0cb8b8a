/* A thread sleeps on a futex on its node's board, which is chosen by a hash of the object's address. A waker changes that bucket
 * on its own node, and mapd does so on the others. */
#include "waiting.h"
#include "ctlsock.h"
#include "descriptors.h"

#include <sys/socket.h>

enum { FUTEX_WAITV = 449, WAITV_32_BITS = 2 }; /* a system call and its flag, which older headers lack */

/* The pauses of a wait that polls, in nanoseconds. In between, a pause is about an eighth of the time so far. */
enum { FIRST_POLL = 100 * 1000, LAST_POLL = 50 * 1000 * 1000 };

enum { ARMED = 1 }; /* the low bit of a bucket: a thread may sleep on it */

static void set_lock_state(struct view *v, const void *state) {
	v->locks = *(const struct lock_state *)state;
}

struct lock_use {
	struct view *view;
	bool robust;
};

/* use_locks tells mapd that a view has synchronization objects, before the program first changes one. */
static int use_locks(void *argument) {
	const struct lock_use *use = argument;
	struct view *v = use->view;
	bool robust = use->robust;

	int fd;
	struct call c = {.request = {.op = USE_LOCKS, .args = {v->address, v->token, robust}}, .receive_fd = &fd};
	if (ctl_call(&c) != 0) {
		return -1;
	}
	uint64_t accepted = c.reply.args[0];
	uint64_t changes = c.reply.args[1];
	uint64_t session = c.reply.args[2];
	uint64_t node = c.reply.args[3];

	sigset_t signals = lock_views();
	int result = board_attach(fd, session, node);
	v->locks = (struct lock_state){.changes = changes, .accepted = accepted, .robust = robust};

	/* v is a copy, and the view may have changed since it was made. */
	struct view now;
	bool still_mapped = result == 0 && view_find(v->start, 1, &now) && now.claim == v->claim;
	if (still_mapped && views_reserve()) {
		views_change(now.start, now.length, set_lock_state, &v->locks);
	}
	unlock_views(&signals);
	close_fd(fd);
	return result;
}

bool locate(const void *p, struct object *o, bool robust) {
	struct view v;
	if (!view_find(p, 1, &v) || v.file) {
		return false;
	}

	bool up_to_date = v.locks.changes && v.locks.changes == board->changes;
	if (!up_to_date || (robust && !v.locks.robust)) {
		int error = errno;
		with_scratch_descriptors(use_locks, &(struct lock_use){.view = &v, .robust = robust || v.locks.robust});
		if (!board || !v.locks.changes) {
			(void)*(const volatile char *)p; /* SIGBUS if the memory is gone */
			print_line(STDERR_FILENO, "cannot use the lock at %p in shared memory: %s", p, last_error());
			abort();
		}
		errno = error;
	}

	*o = (struct object){
		.address = v.address,
		.token = v.token,
		.claim = v.claim,
		.offset = v.offset + (size_t)((const char *)p - v.start),
		.locks = v.locks,
	};
	return true;
}

/* bucket_of uses Fibonacci hashing, as package board does. */
static _Atomic uint32_t *bucket_of(const struct object *o) {
	uint64_t hash = (o->address + o->offset) * 0x9e3779b97f4a7c15;
	return &board->buckets[hash >> (64 - BUCKET_BITS)];
}

_Atomic uint32_t *object_arm(const struct object *o, uint32_t *ticket) {
	_Atomic uint32_t *bucket = bucket_of(o);
	*ticket = atomic_fetch_or(bucket, ARMED) | ARMED;
	return bucket;
}

int64_t monotonic_now(void) {
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * SECOND + now.tv_nsec;
}

/* Linux restarts a wait without a deadline after a signal handler with SA_RESTART. Only futex_waitv also does so
 * with a timeout. */
static long futex_sleep(_Atomic uint32_t *word, uint32_t value, int64_t nanoseconds, bool restart) {
	int64_t end = monotonic_now() + nanoseconds;
	struct timespec at = {.tv_sec = end / SECOND, .tv_nsec = end % SECOND};

	if (restart) {
		uint64_t waiter[] = {value, (uintptr_t)word, WAITV_32_BITS}; /* struct futex_waitv */
		long result = raw(FUTEX_WAITV, waiter, 1, 0, &at, CLOCK_MONOTONIC);
		bool available = result != -ENOSYS && result != -EPERM;
		if (available) {
			return result;
		}
	}
	return raw(SYS_futex, word, FUTEX_WAIT_BITSET, value, &at, 0, FUTEX_BITSET_MATCH_ANY);
}

/* time_left returns the nanoseconds until a deadline. To avoid overflow, a distant deadline counts as a second away. */
static int64_t time_left(clockid_t clock, const struct timespec *deadline) {
	struct timespec now;
	clock_gettime(clock, &now);
	if (deadline->tv_sec < now.tv_sec) {
		return 0;
	}
	if (deadline->tv_sec > now.tv_sec + 1) {
		return SECOND;
	}
	return (deadline->tv_sec - now.tv_sec) * SECOND + deadline->tv_nsec - now.tv_nsec;
}

int doze(_Atomic uint32_t *word, uint32_t value, const struct limit *l) {
	int64_t pause = l->pause > 0 && l->pause < SECOND ? l->pause : SECOND;
	if (l->deadline) {
		if (!has_valid_nanoseconds(l->deadline)) {
			return EINVAL;
		}
		int64_t left = time_left(l->clock, l->deadline);
		if (left <= 0) {
			return ETIMEDOUT;
		}
		if (left < pause) {
			pause = left;
		}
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
	int error = errno;
	int line = own_fd(LINE);
	struct call c = {.request = {.op = op, .args = {o->address, o->offset, a, b}}};
	bool sent = line >= 0 && ctl_send(line, &c, MSG_DONTWAIT) == 0;
	errno = error;
	return sent;
}

int object_sleep(const struct object *o, _Atomic uint32_t *bucket, uint32_t ticket, const struct limit *l) {
	/* mapd must hear of the sleep if it has pinned a page for this node's threads, or if the lock's holder is on another node. */
	bool was_pinning = board->pinning && atomic_exchange(&board->pinning, 0);
	if (was_pinning || (l->holder && !is_local_owner(l->holder))) {
		uint64_t thread = (uint64_t)raw(SYS_gettid, 0);
		tell(ASLEEP, o, thread, l->holder);
	}
	return doze(bucket, ticket, l);
}

int object_wait(const struct object *o, _Atomic uint64_t *word, uint64_t seen, uint64_t flags, const struct limit *l) {
	uint32_t ticket;
	_Atomic uint32_t *bucket = object_arm(o, &ticket);

	bool unchanged;
	if ((seen & flags) == flags) {
		unchanged = *word == seen;
	} else {
		unchanged = atomic_compare_exchange_strong(word, &seen, seen | flags);
	}
	return unchanged ? object_sleep(o, bucket, ticket, l) : 0;
}

int word_wait(_Atomic uint32_t *word, const struct object *o, int op, uint32_t value, const struct timespec *timeout, bool poll) {
	if (timeout && (timeout->tv_sec < 0 || !has_valid_nanoseconds(timeout))) {
		return EINVAL;
	}

	struct limit l = {.clock = (op & FUTEX_CLOCK_REALTIME) ? CLOCK_REALTIME : CLOCK_MONOTONIC, .deadline = timeout};
	struct timespec end;
	bool relative = (op & FUTEX_CMD_MASK) == FUTEX_WAIT;
	if (timeout && relative) {
		int64_t nanoseconds = monotonic_now() + timeout->tv_nsec;
		time_t seconds = timeout->tv_sec < INT32_MAX ? timeout->tv_sec : INT32_MAX;
		end = (struct timespec){.tv_sec = nanoseconds / SECOND + seconds, .tv_nsec = nanoseconds % SECOND};
		l = *UNTIL(CLOCK_MONOTONIC, &end);
	}

	uint32_t ticket;
	_Atomic uint32_t *bucket = object_arm(o, &ticket);
	if (*word != value) {
		return EAGAIN;
	}

	l.pause = poll ? FIRST_POLL : 0;
	while (*bucket == ticket && *word == value) {
		int error = object_sleep(o, bucket, ticket, &l);
		if (error) {
			return error;
		}
		if (l.pause < LAST_POLL) {
			l.pause += l.pause / 8;
		}
	}
	return 0;
}

bool object_wake(const struct object *o, bool write) {
	/* mapd wakes the other nodes. If the line is full or closed, that takes a request. */
	int error = errno;
	if (!tell(NOTIFY, o, write, 0)) {
		struct call c = {.request = {.op = WAKE, .args = {o->address, o->claim, o->offset, 1}}};
		ctl_call(&c);
	}
	errno = error;

	/* Adding 1 clears ARMED, and invalidates all tickets. */
	_Atomic uint32_t *bucket = bucket_of(o);
	uint32_t old = *bucket;
	if (!(old & ARMED) || !atomic_compare_exchange_strong(bucket, &old, old + 1)) {
		return false;
	}
	return raw(SYS_futex, bucket, FUTEX_WAKE, INT32_MAX) > 0;
}
