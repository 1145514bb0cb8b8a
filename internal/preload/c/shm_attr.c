/* The calls that change the size, mode, owner or locks of a shared memory object. */
#include "ctlsock.h"
#include "shm_handle.h"

#include <stdarg.h>

FIND_ORIGINAL(ftruncate)
FIND_ORIGINAL(fallocate)
FIND_ORIGINAL(posix_fallocate)
FIND_ORIGINAL(fchmod)
FIND_ORIGINAL(fchown)
FIND_ORIGINAL(fcntl)
FIND_ORIGINAL(lockf)

enum { NOT_OURS = 1 }; /* a result: the descriptor is not one of the library's, so libc should handle the call */

/* resize returns 0, -1, or NOT_OURS if fd is not a descriptor of shm_open. */
static int resize(int fd, off_t size, bool at_least) {
	struct handle h;
	if (!is_handle(fd, &h)) {
		return NOT_OURS;
	}
	if (h.read_only) {
		errno = at_least ? EBADF : EINVAL;
		return -1;
	}

	return report(change_file(&h, at_least ? SET_MINIMUM_SIZE : SET_SIZE, (uint64_t)size));
}

/* reserve is like resize. It leaves invalid ranges to the kernel, which rejects them. */
static int reserve(int fd, off_t offset, off_t size) {
	off_t end;
	if (offset < 0 || size <= 0 || __builtin_add_overflow(offset, size, &end)) {
		return NOT_OURS;
	}
	return resize(fd, end, true);
}

PUBLIC int ftruncate(int fd, off_t size) {
	int result = size < 0 ? NOT_OURS : resize(fd, size, false);
	return result == NOT_OURS ? ORIGINAL(ftruncate)(fd, size) : result;
}

PUBLIC int posix_fallocate(int fd, off_t offset, off_t size) {
	int result = reserve(fd, offset, size);
	if (result == NOT_OURS) {
		return ORIGINAL(posix_fallocate)(fd, offset, size);
	}
	return result == 0 ? 0 : errno;
}

PUBLIC int fallocate(int fd, int mode, off_t offset, off_t size) {
	struct handle h;
	if (mode != 0 && is_handle(fd, &h)) {
		return report(fail(EOPNOTSUPP,
		                   "cannot use fallocate with mode %#x on cluster shared memory: only mode 0 is supported; "
		                   "use ftruncate, or write zeros",
		                   mode));
	}

	int result = mode == 0 ? reserve(fd, offset, size) : NOT_OURS;
	return result == NOT_OURS ? ORIGINAL(fallocate)(fd, mode, offset, size) : result;
}

/* publish makes a change cluster-wide, after the kernel has permitted it on the handle. */
static int publish(int fd, int what, uint64_t value) {
	struct handle h;
	if (!is_handle(fd, &h)) {
		return 0;
	}
	return report(change_file(&h, what, value));
}

PUBLIC int fchmod(int fd, mode_t mode) {
	return ORIGINAL(fchmod)(fd, mode) ?: publish(fd, SET_MODE, mode);
}

PUBLIC int fchown(int fd, uid_t uid, gid_t gid) {
	uint64_t owner = ((uint64_t)uid << 32) | gid;
	return ORIGINAL(fchown)(fd, uid, gid) ?: publish(fd, SET_OWNER, owner);
}

/* mapd's own locks on a handle would block a record lock forever. */
static int refuse_lock(int fd) {
	struct handle h;
	if (!is_handle(fd, &h)) {
		return 0;
	}
	return report(fail(ENOLCK, "cannot use record locks on cluster shared memory; use flock, or a pthread mutex in the memory"));
}

PUBLIC int fcntl(int fd, int command, ...) {
	va_list arguments;
	va_start(arguments, command);
	void *argument = va_arg(arguments, void *);
	va_end(arguments);

	bool process_lock = command == F_GETLK || command == F_SETLK || command == F_SETLKW;
	bool description_lock = command >= F_OFD_GETLK && command <= F_OFD_SETLKW;
	if ((process_lock || description_lock) && refuse_lock(fd) != 0) {
		return -1;
	}
	return ORIGINAL(fcntl)(fd, command, argument);
}

PUBLIC int lockf(int fd, int command, off_t size) {
	return refuse_lock(fd) ?: ORIGINAL(lockf)(fd, command, size);
}

PUBLIC int fcntl64(int fd, int command, ...) __attribute__((alias("fcntl")));
PUBLIC int lockf64(int fd, int command, off64_t size) {
	return lockf(fd, command, size);
}

PUBLIC int ftruncate64(int fd, off64_t size) {
	return ftruncate(fd, size);
}

PUBLIC int posix_fallocate64(int fd, off64_t offset, off64_t size) {
	return posix_fallocate(fd, offset, size);
}

PUBLIC int fallocate64(int fd, int mode, off64_t offset, off64_t size) {
	return fallocate(fd, mode, offset, size);
}
