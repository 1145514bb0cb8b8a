/* Daemons close all their descriptors, so the functions that close descriptors skip those of the library. */
#include "descriptors.h"

/* The device and the inode tell whether a number still refers to the library's file. */
static struct {
	_Atomic int fd;
	dev_t device;
	ino_t inode;
} owned[OWN] = {[0 ... OWN - 1] = {.fd = -1}};

int own_fd(enum own which) {
	int error = errno;
	int fd = owned[which].fd;

	struct stat s;
	bool is_open = fd >= 0 && syscall(SYS_fstat, fd, &s) == 0;
	bool same = is_open && s.st_dev == owned[which].device && s.st_ino == owned[which].inode;

	errno = error;
	return same ? fd : -1;
}

int own_keep(enum own which, int fd) {
	owned[which].fd = -1;
	if (fd < 0) {
		return -1;
	}

	fd = move_fd_high(fd);
	struct stat s;
	if (syscall(SYS_fstat, fd, &s) != 0) {
		return -1;
	}
	owned[which].device = s.st_dev;
	owned[which].inode = s.st_ino;
	owned[which].fd = fd;
	return fd;
}

void own_close(enum own which) {
	int fd = own_fd(which);
	owned[which].fd = -1;
	if (fd >= 0) {
		close_fd(fd);
	}
}

/* next_owned returns the lowest descriptor of the library in a range, or -1. */
static int next_owned(unsigned first, unsigned last) {
	int lowest = -1;
	for (enum own which = 0; which < OWN; which++) {
		int fd = owned[which].fd;
		bool in_range = fd >= 0 && (unsigned)fd >= first && (unsigned)fd <= last;
		bool lower = lowest < 0 || fd < lowest;
		if (in_range && lower && own_fd(which) == fd) {
			lowest = fd;
		}
	}
	return lowest;
}

bool is_own_fd(int fd) {
	return next_owned((unsigned)fd, (unsigned)fd) >= 0;
}

bool own_vacate(int fd) {
	for (enum own which = 0; which < OWN; which++) {
		if (fd < 0 || owned[which].fd != fd || own_fd(which) != fd) {
			continue;
		}

		long moved = raw(SYS_fcntl, fd, F_DUPFD_CLOEXEC, fd);
		if (moved < 0) {
			moved = raw(SYS_fcntl, fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
		}
		if (moved < 0) {
			return false;
		}
		owned[which].fd = (int)moved;
		close_fd(fd);
	}
	return true;
}

int (*descriptor_isolation)(int (*function)(void *), void *argument);

int with_scratch_descriptors(int (*function)(void *), void *argument) {
	return descriptor_isolation ? descriptor_isolation(function, argument) : function(argument);
}

int __close(int fd); /* libc's close */

PUBLIC int close(int fd) {
	return is_own_fd(fd) ? 0 : __close(fd);
}

PUBLIC int close_range(unsigned first, unsigned last, int flags) {
	/* Close the descriptors before each of the library's, and then those after the last. */
	for (int fd = next_owned(first, last); fd >= 0; fd = next_owned(first, last)) {
		if (first < (unsigned)fd && syscall(SYS_close_range, first, fd - 1, flags) != 0) {
			return -1;
		}
		if ((unsigned)fd == last) {
			return 0;
		}
		first = (unsigned)fd + 1;
	}
	return (int)syscall(SYS_close_range, first, last, flags);
}

PUBLIC void closefrom(int first) {
	if (close_range(first < 0 ? 0 : (unsigned)first, ~0U, 0) == 0) {
		return;
	}

	/* libc's function also works where the kernel lacks close_range. */
	void (*original)(int) = (void (*)(int))dlsym(RTLD_NEXT, "closefrom");
	original(first);
}
