/* mmap for handles, and the calls that change the views that it creates. */
#include "chunks.h"
#include "pager.h"
#include "shm_handle.h"
#include "view.h"

#include <stdarg.h>

/* cover forgets the parts of views that the program has unmapped or replaced. */
static void cover(char *at, size_t size) {
	char *end = at + ROUND(size, PAGE);
	for (struct view *v = views, *next; v; v = next) {
		next = v->next;
		char *after = v->start + v->length;
		if (at <= v->start && end >= after)
			view_drop(v);
		else if (at <= v->start && end > v->start)
			view_trim(v, end, after);
		else if (at > v->start && at < after && end >= after)
			view_trim(v, v->start, at);
	}
}

/* splits refuses a range in the middle of a view, because a child process would get the whole view back. */
static bool splits(char *at, size_t size) {
	struct view *v = view_at(at, size);
	return v && at > v->start && at + ROUND(size, PAGE) < v->start + v->length &&
	       report(fail(EINVAL, "cannot unmap the middle of the shared memory at %p; unmap all of it, or one end", (void *)v->start));
}

/* map_other is mmap for anything but a view. */
static void *map_other(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	if (!views || !(flags & MAP_FIXED))
		return sys_mmap(at, size, prot, flags, fd, offset);
	sigset_t signals = lock_views();
	void *start = splits(at, size) ? MAP_FAILED : sys_mmap(at, size, prot, flags, fd, offset);
	if (start != MAP_FAILED)
		cover(at, size);
	unlock_views(&signals);
	return start;
}

static void *map_shared(struct view v, int place) {
	int fd = report(view_open(&v, "", 0, 0));
	if (fd < 0)
		return MAP_FAILED;
	sigset_t signals = lock_views();
	bool refused = place & MAP_FIXED && splits(v.start, v.length);
	if (!refused && place & MAP_FIXED)
		cover(v.start, v.length);
	void *start = refused || report(view_map(&v, fd, place)) ? MAP_FAILED : v.start;
	unlock_views(&signals);
	close_fd(fd);
	return start;
}

/* map_private maps a copy of the object. POSIX leaves open whether such a mapping sees later changes. The copy is a file, so that pages
 * after the end of the object raise SIGBUS. */
static void *map_private(const struct handle *h, void *at, size_t size, int prot, int flags, off_t offset) {
	struct stat s;
	int fd = fstat(h->fd, &s) ? -1 : memfd_create("dmalloc-private-copy", MFD_CLOEXEC);
	if (fd < 0)
		return MAP_FAILED;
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
	if (flags & MAP_ANONYMOUS || !is_handle(fd, &h))
		return pager_replaced(map_other(at, size, prot, flags, fd, offset), size);
	if (size == 0 || offset < 0 || (size_t)offset % PAGE || (flags & MAP_FIXED && (uintptr_t)at % PAGE) || type == 0 || type > MAP_SHARED_VALIDATE)
		errno = EINVAL;
	else if (size > PTRDIFF_MAX)
		errno = ENOMEM;
	else if (type == MAP_PRIVATE)
		return map_private(&h, at, size, prot, flags, offset);
	else if (h.read_only && prot & PROT_WRITE)
		errno = EACCES;
	else
		return map_shared((struct view){.address = h.address, .token = h.token, .start = at, .offset = (size_t)offset, .length = ROUND(size, PAGE), .prot = prot, .read_only = h.read_only},
				  flags & (MAP_FIXED | MAP_FIXED_NOREPLACE));
	return MAP_FAILED;
}

PUBLIC void *mmap64(void *at, size_t size, int prot, int flags, int fd, off64_t offset) { return mmap(at, size, prot, flags, fd, offset); }

PUBLIC int munmap(void *at, size_t size) {
	if ((uintptr_t)at % PAGE == 0)
		pager_replaced(at, size);
	if (!views)
		return sys_munmap(at, size);
	sigset_t signals = lock_views();
	int result = splits(at, size) ? -1 : sys_munmap(at, size);
	if (result == 0)
		cover(at, size);
	unlock_views(&signals);
	return result;
}

/* The kernel cannot enforce O_RDONLY, because userfaultfd needs a mapping that may become writable. */
PUBLIC int mprotect(void *at, size_t size, int prot) {
	if (!(prot & PROT_WRITE && view_is_read_only(at, size)))
		return (int)syscall(SYS_mprotect, at, size, (long)prot);
	errno = EACCES;
	return -1;
}

static bool in_view(const void *at, size_t size) {
	sigset_t signals = lock_views();
	bool is = view_at(at, size);
	unlock_views(&signals);
	return is;
}

/* MADV_REMOVE would take pages from this node's copy without mapd's knowledge. */
PUBLIC int madvise(void *at, size_t size, int advice) {
	if (advice == MADV_REMOVE && views && in_view(at, size))
		return report(fail(EOPNOTSUPP, "cannot use MADV_REMOVE on the cluster shared memory at %p; write zeros instead", at));
	long result = has_heap && in_heap(at) ? pager_advise(at, size, advice) : raw(SYS_madvise, at, size, advice);
	return result < 0 ? (errno = (int)-result, -1) : 0;
}

/* mapd would not serve a view that the kernel has moved, so a view grows by being mapped again. */
PUBLIC void *mremap(void *at, size_t size, size_t new_size, int flags, ...) {
	va_list args;
	va_start(args, flags);
	void *to = flags & (MREMAP_FIXED | MREMAP_DONTUNMAP) ? va_arg(args, void *) : NULL;
	va_end(args);
	struct view old = {0};
	if (views) {
		sigset_t signals = lock_views();
		old = *(view_at(at, size) ?: &old);
		unlock_views(&signals);
	}
	if (!old.length)
		return (void *)syscall(SYS_mremap, at, size, new_size, (long)flags, to);
	size_t length = ROUND(new_size, PAGE);
	if (old.opens || at != old.start || ROUND(size, PAGE) != old.length || length == 0 || flags & ~MREMAP_MAYMOVE) {
		report(fail(EINVAL, "cannot remap the shared memory at %p: mremap can only resize a whole mapping that mmap has made; map it again", at));
		return MAP_FAILED;
	}
	if (length <= old.length)
		return length == old.length || munmap(old.start + length, old.length - length) == 0 ? at : MAP_FAILED;
	if (!(flags & MREMAP_MAYMOVE)) {
		errno = ENOMEM;
		return MAP_FAILED;
	}
	void *start = map_shared((struct view){.address = old.address, .token = old.token, .offset = old.offset, .length = length, .prot = old.prot, .read_only = old.read_only}, 0);
	if (start != MAP_FAILED)
		munmap(at, size);
	return start;
}
