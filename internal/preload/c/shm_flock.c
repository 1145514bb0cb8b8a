/* flock between nodes. The kernel's lock on the handle excludes this node's programs, and follows dup, fork and close. A program
 * takes it first and then asks the other nodes, so at least one of two that compete sees the other, and backs off. */
#include "ctlsock.h"
#include "shm_handle.h"
#include "waiting.h"

#include <sys/file.h>

FIND_ORIGINAL(flock)

enum {
	QUICK_TRIES = 8,            /* of LOCK_NB, which must not fail only because another program is asking too */
	PATIENT_TRIES = 3,          /* that time out, before the program is told */
	FIRST_BACKOFF = 400 * 1000, /* nanoseconds */
	LONGEST_BACKOFF = 20 * 1000 * 1000,
};

/* has_lock reports whether a descriptor already has a lock that includes the requested one. */
static bool has_lock(int fd, bool exclusive) {
	char text[512] = "";
	snprintf(text, sizeof text, "/proc/thread-self/fdinfo/%d", fd);
	long info = raw(SYS_openat, AT_FDCWD, text, O_RDONLY | O_CLOEXEC);
	long n = raw(SYS_read, info, text, sizeof text - 1);
	raw(SYS_close, info);

	text[n < 0 ? 0 : n] = 0;
	return strstr(text, exclusive ? "FLOCK  ADVISORY  WRITE" : "FLOCK ");
}

/* probe returns 0 if no other node has a conflicting lock, and otherwise an error number. */
static int probe(const struct handle *h, int mode) {
	struct call c = {.request = {.op = PROBE_FLOCK, .args = {h->address, h->token, mode == LOCK_EX}}};
	if (ctl_call(&c) != 0) {
		return errno;
	}
	bool conflicts = c.reply.args[0];
	return conflicts ? EWOULDBLOCK : 0;
}

/* attempt returns 0 or an error number. It also asks the other nodes before it takes the kernel's lock, so that a waiter does not
 * look like a holder, which mapd would kill on a node that is cut off. */
static int attempt(const struct handle *h, int operation, int mode) {
	int error = probe(h, mode);
	if (error) {
		return error;
	}
	if (ORIGINAL(flock)(h->fd, operation) != 0) {
		return errno;
	}

	error = probe(h, mode);
	if (error) {
		ORIGINAL(flock)(h->fd, LOCK_UN);
	}
	return error;
}

/* pause_randomly sleeps for up to so many nanoseconds. It reports whether a signal handler has interrupted it. */
static bool pause_randomly(int64_t most) {
	_Atomic uint32_t never_woken = 0;
	struct limit limit = {.pause = 1 + (int64_t)(random_id() % (uint64_t)most)};
	return doze(&never_woken, 0, &limit) != 0;
}

/* lock_handle repeats attempts until one succeeds, or the call has to fail. */
static int lock_handle(const struct handle *h, int operation, int mode) {
	bool waits = !(operation & LOCK_NB);
	int64_t timeouts = 0;
	int64_t backoff = FIRST_BACKOFF;

	for (int64_t tries = 1;; tries++) {
		int error = attempt(h, operation, mode);
		if (error == 0) {
			return 0;
		}

		bool timed_out = error == ETIMEDOUT;
		if (timed_out) {
			timeouts++;
		}
		bool stuck = timed_out && timeouts == PATIENT_TRIES;
		bool unexpected = !timed_out && error != EWOULDBLOCK && error != EINTR;
		if (unexpected || (stuck && !waits)) {
			return report(fail(ENOLCK, "cannot use flock: %s", last_error()));
		}
		if (stuck) {
			print_line(STDERR_FILENO, "still waiting in flock: %s", last_error());
		}

		bool gives_up = error == EWOULDBLOCK && !waits && tries >= QUICK_TRIES;
		if (error == EINTR || gives_up) {
			errno = error;
			return -1;
		}

		bool interrupted = pause_randomly(backoff);
		if (interrupted && waits) {
			errno = EINTR;
			return -1;
		}
		if (waits && backoff < LONGEST_BACKOFF) {
			backoff *= 2;
		}
	}
}

PUBLIC int flock(int fd, int operation) {
	int error = errno;
	int mode = operation & ~LOCK_NB;
	bool locks = mode == LOCK_SH || mode == LOCK_EX;
	struct handle h;
	if (!locks || !is_handle(fd, &h) || has_lock(fd, mode == LOCK_EX)) {
		return ORIGINAL(flock)(fd, operation);
	}

	/* As in Linux, a conversion releases the shared lock first. */
	if (has_lock(fd, false)) {
		ORIGINAL(flock)(fd, LOCK_UN);
	}
	if (lock_handle(&h, operation, mode) != 0) {
		return -1;
	}

	errno = error;
	return 0;
}
