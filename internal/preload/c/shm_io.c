/* read, write and their variants. Each calls libc first, and looks at the descriptor only after the error that the kernel returns
 * for a handle. Other descriptors therefore need no extra system call, and the calls remain cancellation points. No lock is
 * taken. */
#undef _FORTIFY_SOURCE
#include "shm_handle.h"
#include "staging.h"

FIND_ORIGINAL(read)
FIND_ORIGINAL(write)
FIND_ORIGINAL(pread)
FIND_ORIGINAL(pwrite)
FIND_ORIGINAL(readv)
FIND_ORIGINAL(writev)
FIND_ORIGINAL(preadv)
FIND_ORIGINAL(pwritev)
FIND_ORIGINAL(preadv2)
FIND_ORIGINAL(pwritev2)
FIND_ORIGINAL(lseek)
FIND_ORIGINAL(fdopen)

#define CURRENT ((off_t) - 1) /* as an offset: use and advance that of the descriptor */

static off_t seek(int fd, off_t offset, int whence) {
	return syscall(SYS_lseek, fd, offset, whence);
}

/* transfer reads or writes a handle. It advances the descriptor's offset first, which the kernel does atomically, so that threads
 * and processes that share the descriptor get separate ranges. It then gives back what it has not used. */
static ssize_t transfer(const struct handle *h, bool writing, const struct iovec *parts, int count, off_t offset, bool append) {
	if (writing && h->read_only) {
		errno = EBADF;
		return -1;
	}

	size_t size = 0;
	for (int i = 0; i < count; i++) {
		size += parts[i].iov_len;
	}

	/* Decide where the transfer begins, and how long it is. */
	bool current = offset == CURRENT;
	off_t position = seek(h->fd, 0, SEEK_CUR);
	struct stat s;
	if (fstat(h->fd, &s) != 0) {
		return -1;
	}
	if (current && !writing) {
		size = s.st_size > position ? least(size, (size_t)(s.st_size - position)) : 0;
	}
	bool at_end = writing && (append || (fcntl(h->fd, F_GETFL) & O_APPEND));
	if (at_end) {
		offset = current ? seek(h->fd, s.st_size, SEEK_SET) : s.st_size;
	}
	if (current) {
		off_t end = seek(h->fd, (off_t)size, SEEK_CUR);
		offset = end - (off_t)size;
		if (offset < 0) {
			return -1;
		}
	}

	size_t done = 0;
	ssize_t n = 0;
	for (int i = 0; i < count && done < size; i++) {
		void *buffer = parts[i].iov_base;
		size_t wanted = least(parts[i].iov_len, size - done);
		off_t at = offset + (off_t)done;
		n = writing ? write_file(h, buffer, wanted, at) : read_file(h, buffer, wanted, at);
		if (n > 0) {
			done += (size_t)n;
		}
		if ((size_t)n != wanted) {
			break;
		}
	}

	if (current && done < size) {
		seek(h->fd, -(off_t)(size - done), SEEK_CUR);
	}
	if (done == 0 && n < 0) {
		return report(-1);
	}
	return (ssize_t)done;
}

/* after_read and after_write take libc's result, and do the work if libc failed because the descriptor is a handle. */
static ssize_t after_read(ssize_t result, int fd, const struct iovec *parts, int count, off_t offset) {
	struct handle h;
	if (result < 0 && errno == EBADF && is_handle(fd, &h)) {
		return transfer(&h, false, parts, count, offset, false);
	}
	return result;
}

static ssize_t after_write(ssize_t result, int fd, const struct iovec *parts, int count, off_t offset, bool append) {
	struct handle h;
	if (result < 0 && errno == EPERM && is_handle(fd, &h)) {
		return transfer(&h, true, parts, count, offset, append);
	}
	return result;
}

/* READ and WRITE take a call of libc, and its arguments in the form of preadv2. The call is not made if the
 * buffers need staging. */
#define STAGED(writing, call, fd, v, n, at, flags) (needs_staging(v, n) ? staged(writing, fd, v, n, at, flags) : call)
#define READ(call, fd, v, n, at, flags) after_read(STAGED(false, call, fd, v, n, at, flags), fd, v, n, at)
#define WRITE(call, fd, v, n, at, flags) after_write(STAGED(true, call, fd, v, n, at, flags), fd, v, n, at, (flags) & RWF_APPEND)
#define ONE(p, size) (&(struct iovec){(void *)(p), size})

PUBLIC ssize_t read(int fd, void *p, size_t size) {
	return READ(ORIGINAL(read)(fd, p, size), fd, ONE(p, size), 1, CURRENT, 0);
}

PUBLIC ssize_t pread(int fd, void *p, size_t size, off_t at) {
	return READ(ORIGINAL(pread)(fd, p, size, at), fd, ONE(p, size), 1, at, 0);
}

PUBLIC ssize_t readv(int fd, const struct iovec *v, int n) {
	return READ(ORIGINAL(readv)(fd, v, n), fd, v, n, CURRENT, 0);
}

PUBLIC ssize_t preadv(int fd, const struct iovec *v, int n, off_t at) {
	return READ(ORIGINAL(preadv)(fd, v, n, at), fd, v, n, at, 0);
}

PUBLIC ssize_t preadv2(int fd, const struct iovec *v, int n, off_t at, int flags) {
	return READ(ORIGINAL(preadv2)(fd, v, n, at, flags), fd, v, n, at, flags);
}

PUBLIC ssize_t write(int fd, const void *p, size_t size) {
	return WRITE(ORIGINAL(write)(fd, p, size), fd, ONE(p, size), 1, CURRENT, 0);
}

PUBLIC ssize_t pwrite(int fd, const void *p, size_t size, off_t at) {
	return WRITE(ORIGINAL(pwrite)(fd, p, size, at), fd, ONE(p, size), 1, at, 0);
}

PUBLIC ssize_t writev(int fd, const struct iovec *v, int n) {
	return WRITE(ORIGINAL(writev)(fd, v, n), fd, v, n, CURRENT, 0);
}

PUBLIC ssize_t pwritev(int fd, const struct iovec *v, int n, off_t at) {
	return WRITE(ORIGINAL(pwritev)(fd, v, n, at), fd, v, n, at, 0);
}

PUBLIC ssize_t pwritev2(int fd, const struct iovec *v, int n, off_t at, int flags) {
	return WRITE(ORIGINAL(pwritev2)(fd, v, n, at, flags), fd, v, n, at, flags);
}

/* The kernel sees a handle as one hole, so programs that skip holes would skip all the data. */
PUBLIC off_t lseek(int fd, off_t offset, int whence) {
	struct handle h;
	struct stat s;
	bool seeks_hole_or_data = whence == SEEK_DATA || whence == SEEK_HOLE;
	if (seeks_hole_or_data && is_handle(fd, &h) && fstat(fd, &s) == 0) {
		bool inside = offset >= 0 && offset < s.st_size;
		if (inside) {
			return seek(fd, whence == SEEK_DATA ? offset : s.st_size, SEEK_SET);
		}
	}
	return ORIGINAL(lseek)(fd, offset, whence);
}

static ssize_t stream_read(void *fd, char *p, size_t size) {
	return read((int)(intptr_t)fd, p, size);
}

static int stream_close(void *fd) {
	return close((int)(intptr_t)fd);
}

static int stream_seek(void *fd, off64_t *offset, int whence) {
	*offset = lseek((int)(intptr_t)fd, *offset, whence);
	return *offset < 0 ? -1 : 0;
}

static ssize_t stream_write(void *fd, const char *p, size_t size) {
	ssize_t n = write((int)(intptr_t)fd, p, size);
	return n < 0 ? 0 : n;
}

/* libc's own streams do not call the functions above. */
PUBLIC FILE *fdopen(int fd, const char *mode) {
	struct handle h;
	if (!is_handle(fd, &h)) {
		return ORIGINAL(fdopen)(fd, mode);
	}

	if (h.read_only && (*mode != 'r' || strchr(mode, '+'))) {
		errno = EINVAL;
		return NULL;
	}
	if (*mode == 'a') {
		fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_APPEND);
	}

	cookie_io_functions_t functions = {.read = stream_read, .write = stream_write, .seek = stream_seek, .close = stream_close};
	FILE *f = fopencookie((void *)(intptr_t)fd, mode, functions);
	if (f) {
		f->_fileno = fd; /* for fileno */
	}
	return f;
}

PUBLIC ssize_t pread64(int fd, void *p, size_t size, off64_t at) {
	return pread(fd, p, size, at);
}

PUBLIC ssize_t pwrite64(int fd, const void *p, size_t size, off64_t at) {
	return pwrite(fd, p, size, at);
}

PUBLIC ssize_t preadv64(int fd, const struct iovec *v, int n, off64_t at) {
	return preadv(fd, v, n, at);
}

PUBLIC ssize_t pwritev64(int fd, const struct iovec *v, int n, off64_t at) {
	return pwritev(fd, v, n, at);
}

PUBLIC ssize_t preadv64v2(int fd, const struct iovec *v, int n, off64_t at, int flags) {
	return preadv2(fd, v, n, at, flags);
}

PUBLIC ssize_t pwritev64v2(int fd, const struct iovec *v, int n, off64_t at, int flags) {
	return pwritev2(fd, v, n, at, flags);
}

PUBLIC off64_t lseek64(int fd, off64_t offset, int whence) {
	return lseek(fd, offset, whence);
}

/* Programs that are built with _FORTIFY_SOURCE call these. */
_Noreturn void __chk_fail(void);

static size_t checked(size_t size, size_t room) {
	if (size > room) {
		__chk_fail();
	}
	return size;
}

PUBLIC ssize_t __read_chk(int fd, void *p, size_t size, size_t room) {
	return read(fd, p, checked(size, room));
}

PUBLIC ssize_t __pread_chk(int fd, void *p, size_t size, off_t at, size_t room) {
	return pread(fd, p, checked(size, room), at);
}

PUBLIC ssize_t __pread64_chk(int fd, void *p, size_t size, off64_t at, size_t room) {
	return pread(fd, p, checked(size, room), at);
}
