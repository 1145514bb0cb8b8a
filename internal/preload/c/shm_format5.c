#include "shm_format5.h"
#include "ctlsock.h"
#include "view.h"

#include <limits.h>

/* The lock of the views guards the list. */
static struct unsized {
	struct stat file;
	int flags;
	struct unsized *next;
	char name[NAME_MAX + 1];
} *_Atomic unsized;

int format5_create(const char *name, int flags) {
	struct unsized *u = __libc_calloc(1, sizeof *u);
	int fd = memfd_create("dmalloc-unsized", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (!u || fd < 0 || fcntl(fd, F_ADD_SEALS, F_SEAL_GROW | F_SEAL_WRITE) || fstat(fd, &u->file)) {
		__libc_free(u);
		close_fd(fd);
		return -1;
	}
	strcpy(u->name, name);
	u->flags = flags;
	sigset_t signals = lock_views();
	u->next = unsized;
	unsized = u;
	unlock_views(&signals);
	return fd;
}

bool format5_unlink(const char *name) {
	bool found = false;
	if (!unsized) {
		return false;
	}
	sigset_t signals = lock_views();
	for (struct unsized *u = unsized; u; u = u->next) {
		if (strcmp(u->name, name) == 0) {
			*u->name = 0;
			u->flags = NAMELESS;
			found = true;
		}
	}
	unlock_views(&signals);
	return found;
}

int format5_first_size(int fd, off_t size) {
	struct stat s;
	if (!unsized || size == 0 || fstat(fd, &s) || s.st_nlink > 0) {
		return 1;
	}
	sigset_t signals = lock_views();
	struct unsized *u = unsized, *before = NULL;
	for (; u && (u->file.st_ino != s.st_ino || u->file.st_dev != s.st_dev); u = u->next) {
		before = u;
	}
	int result = u ? report(view_open(&(struct view){0}, u->name, (size_t)size, u->flags | HANDLE | POSIX)) : 1;
	if (u && result >= 0) {
		dup3(result, fd, fcntl(fd, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0);
		close_fd(result);
		if (before) {
			before->next = u->next;
		} else {
			unsized = u->next;
		}
		__libc_free(u);
		result = 0;
	}
	unlock_views(&signals);
	return result;
}

/* An object of less than a page has the size of a page, so asking for its original size again must succeed. */
int format5_resize(const struct handle *h, off_t size, bool at_least) {
	struct stat s;
	if (fstat(h->fd, &s) == 0 && (size == s.st_size || (size > 0 && size < s.st_size && (at_least || s.st_size == PAGE)))) {
		return 0;
	}
	return fail(
		EINVAL,
		"cannot resize a shared memory object from %jd to %jd bytes: the cluster uses data format 5; run `upgrade` in the shell",
		(intmax_t)s.st_size, (intmax_t)size);
}

/* format5_clear stands in for O_TRUNC: the object keeps its size, and is filled with zeros. */
int format5_clear(const struct handle *h) {
	struct stat s;
	if (fstat(h->fd, &s)) {
		return -1;
	}
	void *zeros = sys_mmap(NULL, (size_t)s.st_size, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (zeros == MAP_FAILED) {
		return fail(errno, "cannot clear a shared memory object of %jd bytes: %s", (intmax_t)s.st_size, strerrordesc_np(errno));
	}
	ssize_t written = write_file(h, zeros, (size_t)s.st_size, 0);
	sys_munmap(zeros, (size_t)s.st_size);
	return written == s.st_size ? 0 : -1;
}
