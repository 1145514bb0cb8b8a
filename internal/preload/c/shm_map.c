/* mmap for handles, and the calls that change the views that it creates. */
#include "chunks.h"
#include "pager.h"
#include "shm_handle.h"
#include "view.h"

#include <stdarg.h>

static bool has_view(const void *at, size_t size) {
	return view_find(at, size, &(struct view){0});
}

/* call_and_remove makes a system call that unmaps or replaces a range, and forgets the views there. */
static long call_and_remove(long number, void *at, size_t size, long prot, long flags, long fd, off_t offset) {
	if (!has_view(at, size)) {
		return syscall(number, at, size, prot, flags, fd, offset);
	}

	sigset_t signals = lock_views();
	long result = views_reserve() ? syscall(number, at, size, prot, flags, fd, offset) : -1;
	if (result != -1) {
		views_remove(at, size);
	}
	unlock_views(&signals);
	return result;
}

/* map_other is mmap for anything but a view. */
static void *map_other(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	if (flags & MAP_FIXED) {
		return (void *)call_and_remove(SYS_mmap, at, size, prot, flags, fd, offset);
	}
	return sys_mmap(at, size, prot, flags, fd, offset);
}

static void *map_shared(struct view v, int place) {
	void *start = view_mmap(v, place);
	report(start == MAP_FAILED ? -1 : 0);
	return start;
}

/* copy_to_file fills an empty local file with n bytes of an object. */
static bool copy_to_file(const struct handle *h, off_t offset, size_t n, int fd) {
	if (n == 0) {
		return true;
	}
	if (syscall(SYS_ftruncate, fd, n) != 0) {
		return false;
	}
	void *copy = sys_mmap(NULL, n, PROT_WRITE, MAP_SHARED, fd, 0);
	if (copy == MAP_FAILED) {
		return false;
	}

	bool copied = read_file(h, copy, n, offset) >= 0;
	report(copied ? 0 : -1);
	sys_munmap(copy, n);
	return copied;
}

/* map_private maps a copy of the object. POSIX leaves open whether such a mapping sees later changes. The copy is a file, so that
 * pages after the end of the object raise SIGBUS. */
static void *map_private(const struct handle *h, void *at, size_t size, int prot, int flags, off_t offset) {
	struct stat s;
	if (fstat(h->fd, &s) != 0) {
		return MAP_FAILED;
	}
	int fd = memfd_create("dmalloc-private-copy", MFD_CLOEXEC);
	if (fd < 0) {
		return MAP_FAILED;
	}

	size_t rest = s.st_size > offset ? (size_t)(s.st_size - offset) : 0;
	bool copied = copy_to_file(h, offset, least(rest, ROUND(size, PAGE)), fd);
	void *start = copied ? map_other(at, size, prot, flags, fd, 0) : MAP_FAILED;
	close_fd(fd);
	return start;
}

static void *map_failed(int error) {
	errno = error;
	return MAP_FAILED;
}

PUBLIC void *mmap(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	struct handle h;
	if ((flags & MAP_ANONYMOUS) || !is_handle(fd, &h)) {
		void *start = map_other(at, size, prot, flags, fd, offset);
		return pager_replaced(start, size);
	}

	int type = flags & MAP_TYPE;
	bool bad_offset = offset < 0 || (size_t)offset % PAGE != 0;
	bool bad_address = (flags & MAP_FIXED) && (uintptr_t)at % PAGE != 0;
	bool bad_type = type == 0 || type > MAP_SHARED_VALIDATE;
	if (size == 0 || bad_offset || bad_address || bad_type) {
		return map_failed(EINVAL);
	}
	if (size > PTRDIFF_MAX) {
		return map_failed(ENOMEM);
	}

	if (type == MAP_PRIVATE) {
		return map_private(&h, at, size, prot, flags, offset);
	}
	if (h.read_only && (prot & PROT_WRITE)) {
		return map_failed(EACCES);
	}

	struct view v = {
		.address = h.address,
		.token = h.token,
		.start = at,
		.offset = (size_t)offset,
		.length = ROUND(size, PAGE),
		.prot = prot,
		.read_only = h.read_only,
	};
	return map_shared(v, flags & (MAP_FIXED | MAP_FIXED_NOREPLACE));
}

PUBLIC void *mmap64(void *at, size_t size, int prot, int flags, int fd, off64_t offset) {
	return mmap(at, size, prot, flags, fd, offset);
}

PUBLIC int munmap(void *at, size_t size) {
	if ((uintptr_t)at % PAGE == 0) {
		pager_replaced(at, size);
	}
	return (int)call_and_remove(SYS_munmap, at, size, 0, 0, 0, 0);
}

struct protection {
	int prot;
	int key; /* -1 keeps the key */
};

static void set_protection(struct view *v, const void *argument) {
	const struct protection *protection = argument;
	v->prot = protection->prot;
	if (protection->key >= 0) {
		v->key = protection->key;
	}
}

static bool has_read_only_view(char *at, size_t size) {
	size_t done = 0;
	struct view v;
	while (done < size && view_find(at + done, size - done, &v)) {
		if (v.read_only) {
			return true;
		}
		done = (size_t)(v.start + v.length - at);
	}
	return false;
}

/* A view records its protection for child processes and mremap. The kernel cannot enforce O_RDONLY, because userfaultfd needs a
 * mapping that may become writable. */
PUBLIC int pkey_mprotect(void *at, size_t size, int prot, int key) {
	long number = key == -1 ? SYS_mprotect : SYS_pkey_mprotect;
	struct view v;
	if (!view_find(at, size, &v) || v.file) {
		return (int)syscall(number, at, size, (long)prot, (long)key);
	}

	sigset_t signals = lock_views();
	int result = views_reserve() ? 0 : -1;
	if ((prot & PROT_WRITE) && has_read_only_view(at, size)) {
		errno = EACCES;
		result = -1;
	}
	if (result == 0) {
		result = (int)syscall(number, at, size, (long)prot, (long)key);
	}
	if (result == 0) {
		views_change(at, size, set_protection, &(struct protection){.prot = prot, .key = key});
	}
	unlock_views(&signals);
	return result;
}

PUBLIC int mprotect(void *at, size_t size, int prot) {
	return pkey_mprotect(at, size, prot, -1);
}

/* For the kernel, a view stays MADV_DONTFORK: see views_before_fork. */
static void set_unforked(struct view *v, const void *advice) {
	v->unforked = *(const int *)advice == MADV_DONTFORK;
	raw(SYS_madvise, v->start, v->length, MADV_DONTFORK);
}

static long advise_fork(void *at, size_t size, int advice) {
	sigset_t signals = lock_views();
	long result = views_reserve() ? raw(SYS_madvise, at, size, advice) : -ENOMEM;
	if (result != -EINVAL && views_reserve()) { /* with ENOMEM, the kernel has still changed the parts that are mapped */
		views_change(at, size, set_unforked, &advice);
	}
	unlock_views(&signals);
	return result;
}

/* MADV_REMOVE would take pages from this node's copy without mapd's knowledge. */
PUBLIC int madvise(void *at, size_t size, int advice) {
	if (advice == MADV_REMOVE && has_view(at, size)) {
		return report(fail(EOPNOTSUPP, "cannot use MADV_REMOVE on the cluster shared memory at %p; write zeros instead", at));
	}

	long result;
	bool concerns_fork = advice == MADV_DONTFORK || advice == MADV_DOFORK;
	if (concerns_fork && has_view(at, size)) {
		result = advise_fork(at, size, advice);
	} else if (has_heap && in_heap(at)) {
		result = pager_advise(at, size, advice);
	} else {
		result = raw(SYS_madvise, at, size, advice);
	}

	if (result < 0) {
		errno = (int)-result;
		return -1;
	}
	return 0;
}

/* mapd would not serve a view that the kernel has moved, so a view grows by being mapped again. */
PUBLIC void *mremap(void *at, size_t size, size_t new_size, int flags, ...) {
	va_list args;
	va_start(args, flags);
	void *to = (flags & (MREMAP_FIXED | MREMAP_DONTUNMAP)) ? va_arg(args, void *) : NULL;
	va_end(args);

	struct view old;
	if (!view_find(at, size ?: 1, &old)) {
		return (void *)syscall(SYS_mremap, at, size, new_size, (long)flags, to);
	}

	size_t length = ROUND(new_size, PAGE);
	bool whole_mapping = !old.opens && at == old.start && ROUND(size, PAGE) == old.length;
	bool only_resizes = length > 0 && !(flags & ~MREMAP_MAYMOVE);
	if (!whole_mapping || !only_resizes) {
		report(fail(EINVAL,
		            "cannot remap the shared memory at %p: mremap can only resize a whole mapping that mmap has made; "
		            "map it again",
		            at));
		return MAP_FAILED;
	}

	if (length == old.length) {
		return at;
	}
	if (length < old.length) {
		return munmap(old.start + length, old.length - length) == 0 ? at : MAP_FAILED;
	}
	if (!(flags & MREMAP_MAYMOVE)) {
		return map_failed(ENOMEM);
	}

	old.start = NULL;
	old.length = length;
	void *start = map_shared(old, 0);
	if (start != MAP_FAILED) {
		munmap(at, size);
	}
	return start;
}
