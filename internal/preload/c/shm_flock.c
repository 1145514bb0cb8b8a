/* flock between nodes. The kernel's lock on the handle excludes this node's programs, and follows dup, fork and close. A program
 * takes it first and then asks the other nodes, so at least one of two that compete sees the other, and backs off. */
#include "ctlsock.h"
#include "shm_handle.h"
#include "waiting.h"

#include <sys/file.h>

FIND_ORIGINAL(flock)

enum {
	QUICK_TRIES = 8,   /* of LOCK_NB, which must not fail only because another program is asking too */
	PATIENT_TRIES = 3, /* that time out, before the program is told */
	LONGEST_BACKOFF = 20000000,
};

/* has_lock reports whether a descriptor already has a lock that includes the requested one. */
static bool has_lock(int fd, bool exclusive) {
	char text[512] = "";
	snprintf(text, sizeof text, "/proc/thread-self/fdinfo/%d", fd);
	long info = raw(SYS_openat, AT_FDCWD, text, O_RDONLY | O_CLOEXEC), n = raw(SYS_read, info, text, sizeof text - 1);
	raw(SYS_close, info);
	text[n < 0 ? 0 : n] = 0;
	return strstr(text, exclusive ? "FLOCK  ADVISORY  WRITE" : "FLOCK ");
}

/* probe returns 0 if no other node has a conflicting lock, and otherwise an error number. */
static int probe(const struct handle *h, int mode) {
	struct call c = {.request = {PROBE_FLOCK, 0, {h->address, h->token, mode == LOCK_EX}}};
	return ctl_call(&c) ? errno : c.reply.args[0] ? EWOULDBLOCK : 0;
}

/* attempt also asks first, so that a waiter does not look like a holder, which mapd would kill on a node that is cut off. */
static int attempt(const struct handle *h, int operation, int mode) {
	int error = probe(h, mode) ?: ORIGINAL(flock)(h->fd, operation) ? errno : 0;
	if (!error && (error = probe(h, mode))) {
		ORIGINAL(flock)(h->fd, LOCK_UN);
	}
	return error;
}

PUBLIC int flock(int fd, int operation) {
	struct handle h;
	int mode = operation & ~LOCK_NB, before = errno, error;
	bool waits = operation == mode;
	if ((mode != LOCK_SH && mode != LOCK_EX) || !is_handle(fd, &h) || has_lock(fd, mode == LOCK_EX)) {
		return ORIGINAL(flock)(fd, operation);
	}
	if (has_lock(fd, false)) { /* as in Linux, a conversion releases the shared lock first */
		ORIGINAL(flock)(fd, LOCK_UN);
	}
	for (int64_t tries = 1, timeouts = 0, backoff = 400000; (error = attempt(&h, operation, mode)); tries++) {
		bool stuck = error == ETIMEDOUT && ++timeouts == PATIENT_TRIES;
		if (error == ETIMEDOUT ? stuck && !waits : error != EWOULDBLOCK && error != EINTR) {
			return report(fail(ENOLCK, "cannot use flock: %s", last_error()));
		}
		if (stuck) {
			print_line(STDERR_FILENO, "still waiting in flock: %s", last_error());
		}
		if (error == EINTR || (error == EWOULDBLOCK && !waits && tries >= QUICK_TRIES)) {
			return errno = error, -1;
		}
		_Atomic uint32_t never_woken = 0;
		if (doze(&never_woken, 0, &(struct limit){.pause = 1 + (int64_t)(random_id() % (uint64_t)backoff)}) && waits) {
			return errno = EINTR, -1;
		}
		backoff *= waits && backoff < LONGEST_BACKOFF ? 2 : 1;
	}
	errno = before;
	return 0;
}
