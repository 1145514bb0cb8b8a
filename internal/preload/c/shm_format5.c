/* POSIX shared memory on a cluster of data format 5. shm_format5.h describes the difference. */
#include "shm_format5.h"
#include "ctlsock.h"
#include "view.h"

#include <limits.h>

/* The objects that have no size yet. Each has an empty local file in its place. The lock of the views guards the list. */
static struct unsized {
	struct stat file;
	int flags;
	struct unsized *next;
	char name[NAME_MAX + 1];
} *_Atomic unsized;

int format5_create(const char *name, int flags) {
	struct unsized *u = __libc_calloc(1, sizeof *u);
	int fd = memfd_create("dmalloc-unsized", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	bool ready = u && fd >= 0 && fcntl(fd, F_ADD_SEALS, F_SEAL_GROW | F_SEAL_WRITE) == 0 && fstat(fd, &u->file) == 0;
	if (!ready) {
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
	if (!unsized) {
		return false;
	}

	bool found = false;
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

/* create_locked creates the object for which a local file stands, and makes fd its handle. It needs the lock of the views. */
static int create_locked(int fd, const struct stat *file, off_t size) {
	struct unsized *previous = NULL;
	struct unsized *u = unsized;
	while (u && (u->file.st_ino != file->st_ino || u->file.st_dev != file->st_dev)) {
		previous = u;
		u = u->next;
	}
	if (!u) {
		return NOT_OURS;
	}

	struct view view = {0};
	int handle = view_open(&view, u->name, (size_t)size, u->flags | HANDLE | POSIX);
	if (handle < 0) {
		return report(handle);
	}
	bool closes_on_exec = fcntl(fd, F_GETFD) & FD_CLOEXEC;
	dup3(handle, fd, closes_on_exec ? O_CLOEXEC : 0);
	close_fd(handle);

	if (previous) {
		previous->next = u->next;
	} else {
		unsized = u->next;
	}
	__libc_free(u);
	return 0;
}

int format5_first_size(int fd, off_t size) {
	if (!unsized || size == 0) {
		return NOT_OURS;
	}
	struct stat s;
	if (fstat(fd, &s) != 0 || s.st_nlink > 0) {
		return NOT_OURS;
	}

	sigset_t signals = lock_views();
	int result = create_locked(fd, &s, size);
	unlock_views(&signals);
	return result;
}

/* An object of less than a page has the size of a page, so asking for its original size again must succeed. */
int format5_resize(const struct handle *h, off_t size, bool at_least) {
	struct stat s;
	if (fstat(h->fd, &s) == 0) {
		bool smaller = size > 0 && size < s.st_size;
		if (size == s.st_size || (smaller && (at_least || s.st_size == PAGE))) {
			return 0;
		}
	}
	return fail(EINVAL,
	            "cannot resize a shared memory object from %jd to %jd bytes: the cluster uses data format 5; "
	            "run `upgrade` in the shell",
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
