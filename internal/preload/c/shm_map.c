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
	return flags & MAP_FIXED ? (void *)call_and_remove(SYS_mmap, at, size, prot, flags, fd, offset)
	                         : sys_mmap(at, size, prot, flags, fd, offset);
}

static void *map_shared(struct view v, int place) {
	void *start = view_mmap(v, place);
	report(start == MAP_FAILED ? -1 : 0);
	return start;
}

/* map_private maps a copy of the object. POSIX leaves open whether such a mapping sees later changes. The copy is a file, so that
 * pages after the end of the object raise SIGBUS. */
static void *map_private(const struct handle *h, void *at, size_t size, int prot, int flags, off_t offset) {
	struct stat s;
	int fd = fstat(h->fd, &s) ? -1 : memfd_create("dmalloc-private-copy", MFD_CLOEXEC);
	if (fd < 0) {
		return MAP_FAILED;
	}
	size_t rest = s.st_size > offset ? (size_t)(s.st_size - offset) : 0, n = rest < ROUND(size, PAGE) ? rest : ROUND(size, PAGE);
	bool copied = n == 0;
	void *copy = copied || syscall(SYS_ftruncate, fd, n) ? MAP_FAILED : sys_mmap(NULL, n, PROT_WRITE, MAP_SHARED, fd, 0);
	if (copy != MAP_FAILED) {
		copied = report(read_file(h, copy, n, offset) < 0 ? -1 : 0) == 0;
		sys_munmap(copy, n);
	}
	void *start = copied ? map_other(at, size, prot, flags, fd, 0) : MAP_FAILED;
	close_fd(fd);
	return start;
}

PUBLIC void *mmap(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	struct handle h;
	int type = flags & MAP_TYPE;
	if (flags & MAP_ANONYMOUS || !is_handle(fd, &h)) {
		return pager_replaced(map_other(at, size, prot, flags, fd, offset), size);
	}
	if (size == 0 || offset < 0 || (size_t)offset % PAGE || (flags & MAP_FIXED && (uintptr_t)at % PAGE) || type == 0 ||
	    type > MAP_SHARED_VALIDATE) {
		errno = EINVAL;
	} else if (size > PTRDIFF_MAX) {
		errno = ENOMEM;
	} else if (type == MAP_PRIVATE) {
		return map_private(&h, at, size, prot, flags, offset);
	} else if (h.read_only && prot & PROT_WRITE) {
		errno = EACCES;
	} else {
		return map_shared((struct view){.address = h.address,
		                                .token = h.token,
		                                .start = at,
		                                .offset = (size_t)offset,
		                                .length = ROUND(size, PAGE),
		                                .prot = prot,
		                                .read_only = h.read_only},
		                  flags & (MAP_FIXED | MAP_FIXED_NOREPLACE));
	}
	return MAP_FAILED;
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

static void set_protection(struct view *v, const void *argument) {
	const int *protection = argument;
	v->prot = protection[0];
	v->key = protection[1] < 0 ? v->key : protection[1];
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
	for (char *next = at;
	     prot & PROT_WRITE && (size_t)(next - (char *)at) < size && view_find(next, size - (size_t)(next - (char *)at), &v);
	     next = v.start + v.length) {
		if (v.read_only) {
			result = -1, errno = EACCES;
		}
	}
	if (result == 0 && (result = (int)syscall(number, at, size, (long)prot, (long)key)) == 0) {
		views_change(at, size, set_protection, (int[]){prot, key});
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
	long result = (advice == MADV_DONTFORK || advice == MADV_DOFORK) && has_view(at, size) ? advise_fork(at, size, advice)
	              : has_heap && in_heap(at)                                                ? pager_advise(at, size, advice)
	                                                                                       : raw(SYS_madvise, at, size, advice);
	return result < 0 ? (errno = (int)-result, -1) : 0;
}

/* mapd would not serve a view that the kernel has moved, so a view grows by being mapped again. */
PUBLIC void *mremap(void *at, size_t size, size_t new_size, int flags, ...) {
	va_list args;
	va_start(args, flags);
	void *to = flags & (MREMAP_FIXED | MREMAP_DONTUNMAP) ? va_arg(args, void *) : NULL;
	va_end(args);
	struct view old;
	if (!view_find(at, size ?: 1, &old)) {
		return (void *)syscall(SYS_mremap, at, size, new_size, (long)flags, to);
	}
	size_t length = ROUND(new_size, PAGE);
	if (old.opens || at != old.start || ROUND(size, PAGE) != old.length || length == 0 || flags & ~MREMAP_MAYMOVE) {
		report(fail(
			EINVAL,
			"cannot remap the shared memory at %p: mremap can only resize a whole mapping that mmap has made; map it again", at));
		return MAP_FAILED;
	}
	if (length <= old.length) {
		return length == old.length || munmap(old.start + length, old.length - length) == 0 ? at : MAP_FAILED;
	}
	if (!(flags & MREMAP_MAYMOVE)) {
		errno = ENOMEM;
		return MAP_FAILED;
	}
	old.start = NULL;
	old.length = length;
	void *start = map_shared(old, 0);
	if (start != MAP_FAILED) {
		munmap(at, size);
	}
	return start;
}
