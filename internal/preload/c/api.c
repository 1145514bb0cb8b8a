#include "api.h"
#include "arenas.h"
#include "ctlsock.h"
#include "ranks.h"
#include "view.h"

#include <limits.h>

#pragma GCC visibility push(default)
#include "dmalloc.h"
#pragma GCC visibility pop

enum { POPULATE_READ = 22, POPULATE_WRITE = 23 };

/* A part is a byte range of a view. */
struct part {
	uint64_t address, claim, offset, size;
	bool copied;
};

/* A hold is a range of pages that this thread uses between dm_get and dm_put. */
static __thread struct hold {
	const void *p;
	size_t size;
	int socket, flags;
	struct hold *next;
} *holds;

/* Without userfaultfd, pages are copied, and only one thread at a time may hold any. */
static pthread_mutex_t copying = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;

const char *dm_error(void) {
	return last_error();
}
int dm_unlink(const char *name) {
	return view_unlink(name, 0);
}

static int no_view(const void *p) {
	return fail(EINVAL, "%p is not in a shared memory of this program, or the range extends past its end", p);
}

static int find(const void *p, size_t size, struct part *x) {
	struct view v, last;
	if (size == 0 || size > PTRDIFF_MAX || !view_find(p, 1, &v) || !view_find((const char *)p + size - 1, 1, &last) ||
	    last.claim != v.claim) {
		return no_view(p);
	}
	*x = (struct part){v.address, v.claim, v.offset + (size_t)((const char *)p - v.start), size, v.file != NULL};
	return 0;
}

static int request(uint32_t op, const void *p, size_t size, uint64_t a, uint64_t b) {
	struct part x;
	return find(p, size, &x) ? -1 : ctl_call(&(struct call){.request = {op, 0, {x.address, x.claim, x.offset, x.size, a, b}}});
}

static void add_opens(struct view *v, const void *n) {
	v->opens += v->opens ? *(const int *)n : 0;
}

static bool covers_only_arena(const struct view *v) {
	struct view under = {.start = v->start};
	for (char *next, *end = v->start + v->length;
	     (next = under.start + under.length) < end && view_find(next, (size_t)(end - next), &under);) {
		if (!is_arena(under.address, under.token) || under.address == v->address) {
			return false;
		}
	}
	return under.length > 0;
}

void *dm_open(const char *name, size_t size, int flags) {
	struct view v = {.prot = PROT_READ | PROT_WRITE, .opens = 1}, has;
	int fd = view_open(&v, name, size, flags & (CREATE | EXCLUSIVE));
	if (fd < 0) {
		return NULL;
	}
	v.start = (char *)v.address;
	v.length = ROUND(v.size, PAGE);
	sigset_t signals = lock_views();
	if (view_find(v.start, 1, &has) && has.opens && has.token == v.token && views_reserve()) {
		views_change(v.start, has.size, add_opens, &(int){1});
	} else if (view_map(&v, fd, covers_only_arena(&v) ? MAP_FIXED : MAP_FIXED_NOREPLACE)) {
		v.start = NULL;
	}
	unlock_views(&signals);
	close_fd(fd);
	return v.start;
}

int dm_close(void *p) {
	struct view v;
	sigset_t signals = lock_views();
	int result = !view_find(p, 1, &v) || !v.opens ? no_view(p) : views_reserve() ? 0 : -1;
	if (result == 0 && v.opens > 1) {
		views_change((void *)v.address, v.size, add_opens, &(int){-1});
	}
	for (size_t i = view_count; result == 0 && v.opens == 1 && i-- > 0;) {
		if (views[i].opens && views[i].address == v.address) {
			sys_munmap(views[i].start, views[i].length);
			views_remove(views[i].start, views[i].length);
		}
	}
	unlock_views(&signals);
	if (result == 0 && v.opens == 1) {
		arena_restore(v.address, v.size);
	}
	return result;
}

size_t dm_size(const void *p) {
	struct view v;
	return view_find(p, 1, &v) ? v.size : 0;
}

static int on_pages(int (*call)(void *, size_t, int), const void *p, size_t size, int how) {
	size_t before = (uintptr_t)p % PAGE;
	return call((char *)p - before, ROUND(before + size, PAGE), how);
}

/* unprotect_holds makes the copies that this thread holds accessible. All other pages of such a view raise SIGSEGV. */
static void unprotect_holds(void) {
	for (struct hold *h = holds; h; h = h->next) {
		if (h->flags & COPY) {
			on_pages(mprotect, h->p, h->size, h->flags & WRITE ? PROT_READ | PROT_WRITE : PROT_READ);
		}
	}
}

static void end_hold(struct hold *h) {
	if (h->flags & COPY) {
		on_pages(mprotect, h->p, h->size, PROT_NONE);
		on_pages(madvise, h->p, h->size, holds ? MADV_NORMAL : MADV_DONTNEED);
		unprotect_holds();
		pthread_mutex_unlock(&copying);
	}
	close_fd(h->socket);
	__libc_free(h);
}

int dm_pin(const void *p, size_t size, int mode) {
	struct part x;
	struct hold *h;
	if (find(p, size, &x) || !(h = __libc_malloc(sizeof *h))) {
		return -1;
	}
	*h = (struct hold){p, size, -1, (mode & WRITE) | (x.copied ? COPY : 0), holds};
	if (x.copied) {
		pthread_mutex_lock(&copying);
		on_pages(mprotect, p, size, PROT_READ | PROT_WRITE);
	}
	struct call c = {.request = {HOLD, 0, {x.address, x.claim, x.offset, size, (uint64_t)h->flags}},
	                 .into = (void *)p,
	                 .into_size = x.copied ? size : 0};
	if ((h->socket = ctl_begin(&c)) < 0) {
		end_hold(h);
		return -1;
	}
	holds = h;
	unprotect_holds();
	return 0;
}

int dm_get(const void *p, size_t size, int mode) {
	struct part x;
	if (find(p, size, &x)) {
		return -1;
	}
	if (x.copied) {
		return dm_pin(p, size, mode);
	}
	int populate = mode & WRITE ? POPULATE_WRITE : POPULATE_READ;
	if (size <= PAGE && on_pages(madvise, p, size, populate) == 0) {
		return 0;
	}
	return request(GET, p, size, mode & WRITE, 0);
}

int dm_put(const void *p, size_t size) {
	struct hold **at = &holds, *h;
	while (*at && ((*at)->p != p || (*at)->size != size)) {
		at = &(*at)->next;
	}
	struct part x;
	if (!(h = *at)) {
		return find(p, size, &x) ? -1
		       : x.copied        ? fail(EINVAL, "this thread has not called dm_get for %zu bytes at %p", size, p)
		                         : 0;
	}
	*at = h->next;
	int result = ctl_exchange(h->socket,
	                          &(struct call){.request = {PUT, h->flags == (WRITE | COPY) ? (uint32_t)size : 0, {0}}, .data = p});
	end_hold(h);
	return result;
}

void holds_in_child(void) {
	for (; holds; holds = holds->next) {
		close_fd(holds->socket);
	}
	copying = (pthread_mutex_t)PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
}

int dm_sync(const void *p, size_t size) {
	return request(SYNC, p, size, 0, 0);
}
int dm_accept(const void *p) {
	return request(ACCEPT, p, 1, 0, 0);
}
int dm_wake(const uint32_t *word, int count) {
	return request(WAKE, word, sizeof *word, (uint64_t)count, 0);
}
int dm_wait(const uint32_t *word, uint32_t value, int milliseconds) {
	return request(WAIT, word, sizeof *word, value, (uint64_t)milliseconds);
}

int dm_fence(void) {
	int result = 0;
	for (struct view v = {0}; result == 0 && view_find((void *)((uintptr_t)v.start + v.length), SIZE_MAX, &v);) {
		result = ctl_call(&(struct call){.request = {FENCE, 0, {v.address, v.claim, 0, 1}}});
	}
	return result;
}

/* change atomically sets a word to (word & keep) + add, with or without userfaultfd. It returns the old value, or -1. */
static int64_t change(uint32_t *word, uint32_t keep, uint32_t add) {
	for (;;) {
		if (dm_get(word, sizeof *word, DM_WRITE)) {
			return -1;
		}
		uint32_t old = __atomic_load_n(word, __ATOMIC_SEQ_CST);
		while (!__atomic_compare_exchange_n(word, &old, (old & keep) + add, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {
		}
		if (dm_put(word, sizeof *word) == 0) {
			return old;
		}
		if (errno != ESTALE) {
			return -1;
		}
	}
}

enum { LOCKED = 1, AWAITED = 2 };

int dm_lock(dm_lock_t *lock) {
	int64_t old = change(&lock->state, AWAITED, LOCKED);
	while (old > 0 && (old = change(&lock->state, 0, LOCKED | AWAITED)) > 0) {
		if (dm_wait(&lock->state, LOCKED | AWAITED, -1)) {
			return -1;
		}
	}
	return (int)old;
}

int dm_unlock(dm_lock_t *lock) {
	int64_t old = change(&lock->state, 0, 0);
	return old < 0 ? -1 : old & AWAITED ? dm_wake(&lock->state, 1) : 0;
}

int dm_barrier(dm_barrier_t *barrier, uint32_t parties) {
	int64_t round = change(&barrier->round, ~0U, 0), before = round < 0 ? -1 : change(&barrier->arrived, ~0U, 1), now;
	if (before < 0) {
		return -1;
	}
	if (before + 1 >= parties) {
		return change(&barrier->arrived, 0, 0) < 0 || change(&barrier->round, ~0U, 1) < 0 ? -1
		                                                                                  : dm_wake(&barrier->round, INT_MAX);
	}
	for (bool late = false; (now = change(&barrier->round, ~0U, 0)) == round;) {
		if (late) {
			warn_of_exited_rank(barrier, parties);
		}
		if ((late = dm_wait(&barrier->round, (uint32_t)round, 1000)) && errno != ETIMEDOUT) {
			return -1;
		}
	}
	return now < 0 ? -1 : 0;
}
