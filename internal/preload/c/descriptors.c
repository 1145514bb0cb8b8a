/* Daemons close all their descriptors, so the functions that close descriptors skip those of the library. */
#include "descriptors.h"

static struct {
	_Atomic int fd;
	dev_t device;
	ino_t inode;
} owned[OWN] = {[0 ... OWN - 1] = {.fd = -1}};

int own_fd(enum own which) {
	struct stat s;
	int error = errno, fd = owned[which].fd;
	bool same = fd >= 0 && syscall(SYS_fstat, fd, &s) == 0 && s.st_dev == owned[which].device && s.st_ino == owned[which].inode;
	errno = error;
	return same ? fd : -1;
}

int own_keep(enum own which, int fd) {
	struct stat s;
	owned[which].fd = -1;
	if (fd < 0 || syscall(SYS_fstat, fd = move_fd_high(fd), &s)) {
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
		if (fd >= 0 && (unsigned)fd >= first && (unsigned)fd <= last && (lowest < 0 || fd < lowest) && own_fd(which) == fd) {
			lowest = fd;
		}
	}
	return lowest;
}

int __close(int fd);
PUBLIC int close(int fd) {
	return next_owned((unsigned)fd, (unsigned)fd) >= 0 ? 0 : __close(fd);
}

PUBLIC int close_range(unsigned first, unsigned last, int flags) {
	for (int fd; (fd = next_owned(first, last)) >= 0; first = (unsigned)fd + 1) {
		if (first < (unsigned)fd && syscall(SYS_close_range, first, fd - 1, flags)) {
			return -1;
		}
		if ((unsigned)fd == last) {
			return 0;
		}
	}
	return (int)syscall(SYS_close_range, first, last, flags);
}

PUBLIC void closefrom(int first) {
	if (close_range(first < 0 ? 0 : (unsigned)first, ~0U, 0)) {
		((void (*)(int))dlsym(RTLD_NEXT, "closefrom"))(first);
	}
}
