/* The functions of dmalloc.h for named shared memory, and for synchronization in it. shared_malloc.c has the others. */
#include "api.h"
#include "arenas.h"
#include "ctlsock.h"
#include "ranks.h"
#include "view.h"

#include <limits.h>

#pragma GCC visibility push(default)
#include "dmalloc.h"
#pragma GCC visibility pop

enum { POPULATE_READ = 22, POPULATE_WRITE = 23 }; /* advice of madvise that older headers lack */

/* A part is a byte range of a view. */
struct part {
	uint64_t address;
	uint64_t claim;
	uint64_t offset;
	uint64_t size;
	bool copied; /* the view has no userfaultfd, so dm_get and dm_put copy its pages */
};

/* A pin is a range of pages that this thread uses between dm_get and dm_put. */
static __thread struct pin {
	const void *p;
	size_t size;
	int socket; /* mapd pins the pages while this connection is open */
	int flags;  /* WRITE and COPY */
	struct pin *next;
} *pins;

/* Without userfaultfd, pages are copied, and only one thread at a time may pin any. */
static pthread_mutex_t copying = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;

const char *dm_error(void) {
	return last_error();
}

int dm_unlink(const char *name) {
	return view_unlink(name);
}

static int no_view(const void *p) {
	return fail(EINVAL, "%p is not in a shared memory of this program, or the range extends past its end", p);
}

/* find_part fails unless the first and the last byte of a range are in the same shared memory. */
static int find_part(const void *p, size_t size, struct part *part) {
	if (size == 0 || size > PTRDIFF_MAX) {
		return no_view(p);
	}

	struct view first;
	struct view last;
	const char *last_byte = (const char *)p + size - 1;
	if (!view_find(p, 1, &first) || !view_find(last_byte, 1, &last) || last.claim != first.claim) {
		return no_view(p);
	}

	*part = (struct part){
		.address = first.address,
		.claim = first.claim,
		.offset = first.offset + (size_t)((const char *)p - first.start),
		.size = size,
		.copied = first.file != NULL,
	};
	return 0;
}

/* request sends mapd a request about a range, with two more arguments. */
static int request(uint32_t op, const void *p, size_t size, uint64_t a, uint64_t b) {
	struct part part;
	if (find_part(p, size, &part) != 0) {
		return -1;
	}

	struct call c = {.request = {.op = op, .args = {part.address, part.claim, part.offset, part.size, a, b}}};
	return ctl_call(&c);
}

/* add_opens changes the reference count of a view that dm_open has made. */
static void add_opens(struct view *v, const void *change) {
	if (v->opens) {
		v->opens += *(const int *)change;
	}
}

/* covers_only_arena reports whether a new view would overlap the mapping of an arena, and no other view. */
static bool covers_only_arena(const struct view *v) {
	char *next = v->start;
	char *end = v->start + v->length;
	bool overlaps = false;

	struct view under;
	while (next < end && view_find(next, (size_t)(end - next), &under)) {
		if (!is_arena(under.address, under.token) || under.address == v->address) {
			return false;
		}
		overlaps = under.length > 0;
		next = under.start + under.length;
	}
	return overlaps;
}

void *dm_open(const char *name, size_t size, int flags) {
	struct view v = {.prot = PROT_READ | PROT_WRITE, .opens = 1};
	int fd = view_open(&v, name, size, flags & (CREATE | EXCLUSIVE));
	if (fd < 0) {
		return NULL;
	}
	v.start = (char *)v.address;
	v.length = ROUND(v.size, PAGE);

	sigset_t signals = lock_views();
	struct view existing;
	bool already_open = view_find(v.start, 1, &existing) && existing.opens && existing.token == v.token;
	if (already_open && views_reserve()) {
		views_change(v.start, existing.size, add_opens, &(int){1});
	} else {
		int place = covers_only_arena(&v) ? MAP_FIXED : MAP_FIXED_NOREPLACE;
		if (view_map(&v, fd, place) != 0) {
			v.start = NULL;
		}
	}
	unlock_views(&signals);

	close_fd(fd);
	return v.start;
}

/* close_locked drops a reference to the memory that contains p, and copies its previous view to v. It needs the lock of the
 * views. */
static int close_locked(void *p, struct view *v) {
	if (!view_find(p, 1, v) || !v->opens) {
		return no_view(p);
	}
	if (!views_reserve()) {
		return -1;
	}

	if (v->opens > 1) {
		views_change((void *)v->address, v->size, add_opens, &(int){-1});
		return 0;
	}

	/* The view may have been split. Going backward keeps the remaining indexes valid. */
	for (size_t i = view_count; i-- > 0;) {
		if (views[i].opens && views[i].address == v->address) {
			sys_munmap(views[i].start, views[i].length);
			views_remove(views[i].start, views[i].length);
		}
	}
	return 0;
}

int dm_close(void *p) {
	struct view v;
	sigset_t signals = lock_views();
	int result = close_locked(p, &v);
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

/* on_pages calls mprotect or madvise for all pages that a range of bytes touches. */
static int on_pages(int (*call)(void *, size_t, int), const void *p, size_t size, int how) {
	size_t before = (uintptr_t)p % PAGE;
	return call((char *)p - before, ROUND(before + size, PAGE), how);
}

/* unprotect_pins makes the copies that this thread has pinned accessible. All other pages of such a view raise SIGSEGV. */
static void unprotect_pins(void) {
	for (struct pin *h = pins; h; h = h->next) {
		if (h->flags & COPY) {
			on_pages(mprotect, h->p, h->size, (h->flags & WRITE) ? PROT_READ | PROT_WRITE : PROT_READ);
		}
	}
}

static void end_pin(struct pin *h) {
	if (h->flags & COPY) {
		on_pages(mprotect, h->p, h->size, PROT_NONE);
		on_pages(madvise, h->p, h->size, pins ? MADV_NORMAL : MADV_DONTNEED); /* another pin may share a page */
		unprotect_pins();
		pthread_mutex_unlock(&copying);
	}
	close_fd(h->socket);
	__libc_free(h);
}

int dm_pin(const void *p, size_t size, int mode) {
	struct part part;
	if (find_part(p, size, &part) != 0) {
		return -1;
	}
	struct pin *h = __libc_malloc(sizeof *h);
	if (!h) {
		return -1;
	}
	*h = (struct pin){
		.p = p,
		.size = size,
		.socket = -1,
		.flags = (mode & WRITE) | (part.copied ? COPY : 0),
		.next = pins,
	};

	if (part.copied) {
		pthread_mutex_lock(&copying);
		on_pages(mprotect, p, size, PROT_READ | PROT_WRITE);
	}
	struct call c = {
		.request = {.op = PIN, .args = {part.address, part.claim, part.offset, size, (uint64_t)h->flags}},
		.into = (void *)p,
		.into_size = part.copied ? size : 0,
	};
	h->socket = ctl_begin(&c);
	if (h->socket < 0) {
		end_pin(h);
		return -1;
	}

	pins = h;
	unprotect_pins();
	return 0;
}

int dm_get(const void *p, size_t size, int mode) {
	struct part part;
	if (find_part(p, size, &part) != 0) {
		return -1;
	}
	if (part.copied) {
		return dm_pin(p, size, mode);
	}

	/* For a small range, a page fault is cheaper than a request. */
	int populate = (mode & WRITE) ? POPULATE_WRITE : POPULATE_READ;
	if (size <= PAGE && on_pages(madvise, p, size, populate) == 0) {
		return 0;
	}
	return request(GET, p, size, mode & WRITE, 0);
}

/* With userfaultfd, dm_get creates no pin, so dm_put only checks its arguments. */
static int put_without_pin(const void *p, size_t size) {
	struct part part;
	if (find_part(p, size, &part) != 0) {
		return -1;
	}
	if (part.copied) {
		return fail(EINVAL, "this thread has not called dm_get for %zu bytes at %p", size, p);
	}
	return 0;
}

int dm_put(const void *p, size_t size) {
	struct pin **link = &pins;
	while (*link && ((*link)->p != p || (*link)->size != size)) {
		link = &(*link)->next;
	}
	struct pin *h = *link;
	if (!h) {
		return put_without_pin(p, size);
	}
	*link = h->next;

	bool sends_copy = h->flags == (WRITE | COPY);
	struct call c = {.request = {.op = PUT, .length = sends_copy ? (uint32_t)size : 0}, .data = p};
	int result = ctl_exchange(h->socket, &c);
	end_pin(h);
	return result;
}

void pins_in_child(void) {
	for (; pins; pins = pins->next) {
		close_fd(pins->socket);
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
	for (struct view v = {0}; view_next(&v);) {
		struct call c = {.request = {.op = FENCE, .args = {v.address, v.claim, 0, 1}}};
		int result = ctl_call(&c);
		if (result != 0) {
			return result;
		}
	}
	return 0;
}

#define KEEP_ALL (~0U)

/* change atomically sets a word to (word & keep) + add, with or without userfaultfd. It returns the old value, or -1. */
static int64_t change(uint32_t *word, uint32_t keep, uint32_t add) {
	for (;;) {
		if (dm_get(word, sizeof *word, DM_WRITE) != 0) {
			return -1;
		}

		uint32_t old = __atomic_load_n(word, __ATOMIC_SEQ_CST);
		while (!__atomic_compare_exchange_n(word, &old, (old & keep) + add, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {
			/* The failed exchange has updated old. */
		}

		/* After ESTALE, the pin had expired and nothing was stored, so the change is repeated. */
		if (dm_put(word, sizeof *word) == 0) {
			return old;
		}
		if (errno != ESTALE) {
			return -1;
		}
	}
}

enum { LOCKED = 1, AWAITED = 2 }; /* the bits of a dm_lock_t */

int dm_lock(dm_lock_t *lock) {
	int64_t old = change(&lock->state, AWAITED, LOCKED);
	if (old <= 0) {
		return (int)old;
	}

	for (;;) {
		old = change(&lock->state, 0, LOCKED | AWAITED);
		if (old <= 0) {
			return (int)old;
		}
		if (dm_wait(&lock->state, LOCKED | AWAITED, -1) != 0) {
			return -1;
		}
	}
}

int dm_unlock(dm_lock_t *lock) {
	int64_t old = change(&lock->state, 0, 0);
	if (old < 0) {
		return -1;
	}
	return (old & AWAITED) ? dm_wake(&lock->state, 1) : 0;
}

static int begin_next_round(dm_barrier_t *barrier) {
	if (change(&barrier->arrived, 0, 0) < 0) {
		return -1;
	}
	if (change(&barrier->round, KEEP_ALL, 1) < 0) {
		return -1;
	}
	return dm_wake(&barrier->round, INT_MAX);
}

static int await_next_round(dm_barrier_t *barrier, uint32_t parties, int64_t round) {
	bool late = false;
	for (;;) {
		int64_t now = change(&barrier->round, KEEP_ALL, 0);
		if (now != round) {
			return now < 0 ? -1 : 0;
		}

		if (late) {
			warn_of_exited_rank(barrier, parties);
		}
		late = dm_wait(&barrier->round, (uint32_t)round, 1000) != 0;
		if (late && errno != ETIMEDOUT) {
			return -1;
		}
	}
}

int dm_barrier(dm_barrier_t *barrier, uint32_t parties) {
	int64_t round = change(&barrier->round, KEEP_ALL, 0);
	if (round < 0) {
		return -1;
	}
	int64_t arrived_before = change(&barrier->arrived, KEEP_ALL, 1);
	if (arrived_before < 0) {
		return -1;
	}

	bool last = arrived_before + 1 >= parties;
	return last ? begin_next_round(barrier) : await_next_round(barrier, parties, round);
}
