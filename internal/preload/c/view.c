/* Keeps the sorted array of views, maps them, and has mapd serve their page faults. */
#include "view.h"
#include "ctlsock.h"
#include "descriptors.h"

#include <sched.h>

/* The features of userfaultfd that views need, as in package uffd. Older headers lack some of the kernel's names. */
enum {
	FEATURE_PAGEFAULT_FLAG_WP = 1 << 0,
	FEATURE_MISSING_SHMEM = 1 << 5,
	FEATURE_THREAD_ID = 1 << 8,
	FEATURE_MINOR_SHMEM = 1 << 10,
	FEATURE_EXACT_ADDRESS = 1 << 11,
	FEATURE_WP_SHMEM = 1 << 12,
	FEATURE_POISON = 1 << 14,
	FEATURES = FEATURE_PAGEFAULT_FLAG_WP | FEATURE_MISSING_SHMEM | FEATURE_THREAD_ID | FEATURE_MINOR_SHMEM |
	           FEATURE_EXACT_ADDRESS | FEATURE_WP_SHMEM | FEATURE_POISON,
};

enum { ALL_FAULTS = 7 }; /* the modes of UFFDIO_REGISTER: missing, write-protected and minor */

struct view *_Atomic views;
_Atomic size_t view_count;
_Atomic uint32_t pid_for_mapd;
bool view_regions[1 << 15];
bool user_faults_only;
char why_user_faults_only[sizeof error_text];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static _Atomic unsigned version; /* a sequence lock for view_find: it is odd while the views change */

sigset_t lock_views(void) {
	sigset_t all, before;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	pthread_mutex_lock(&lock);
	return before;
}

void unlock_views(const sigset_t *signals) {
	pthread_mutex_unlock(&lock);
	pthread_sigmask(SIG_SETMASK, signals, NULL);
}

static uintptr_t end_of(const struct view *v) {
	return (uintptr_t)v->start + v->length;
}

/* search returns the index of the first view that ends after an address. */
static size_t search(const struct view *all, size_t count, uintptr_t address) {
	size_t low = 0;
	while (low < count) {
		size_t middle = (low + count) / 2;
		if (end_of(&all[middle]) <= address) {
			low = middle + 1;
		} else {
			count = middle;
		}
	}
	return low;
}

/* begins_before_end reports whether a view begins before the end of a range, whose size may reach past the last address. */
static bool begins_before_end(const struct view *v, const void *p, size_t size) {
	return v->start <= (const char *)p || (uintptr_t)v->start - (uintptr_t)p < size;
}

bool view_find(const void *p, size_t size, struct view *v) {
	for (;;) {
		unsigned before = version;
		size_t count = view_count;
		const struct view *all = views;

		size_t i = search(all, count, (uintptr_t)p);
		bool found = size > 0 && i < count && begins_before_end(&all[i], p, size);
		if (found) {
			*v = all[i];
		}

		atomic_thread_fence(memory_order_acquire);
		bool consistent = before % 2 == 0 && before == version;
		if (consistent) {
			return found;
		}
		sched_yield();
	}
}

/* An array that has become too small stays mapped, because view_find may be reading it. */
bool views_reserve(void) {
	enum { MOST_ADDED = 3 }; /* one change can split two views, and add one */
	static size_t capacity;
	if (view_count + MOST_ADDED <= capacity) {
		return true;
	}

	size_t larger = 2 * capacity + 32;
	struct view *more = sys_mmap(NULL, larger * sizeof *more, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (more == MAP_FAILED) {
		fail(ENOMEM, "cannot record another mapping of shared memory: the program is out of memory or mappings");
		return false;
	}

	if (view_count > 0) {
		memcpy(more, views, view_count * sizeof *more);
	}
	views = more;
	capacity = larger;
	return true;
}

/* shift moves the views from an index on, so that they start at another. */
static void shift(size_t from, size_t to) {
	memmove(views + to, views + from, (view_count - from) * sizeof *views);
	view_count += to - from;
}

/* split makes sure that no view spans an address. It returns the index of the first view after it. */
static size_t split(uintptr_t address) {
	size_t i = search(views, view_count, address);
	if (i == view_count || (uintptr_t)views[i].start >= address) {
		return i;
	}

	shift(i, i + 1);
	size_t before = address - (uintptr_t)views[i].start;
	views[i].length = before;
	views[i + 1].start += before;
	views[i + 1].offset += before;
	views[i + 1].length -= before;
	return i + 1;
}

/* continues reports whether two views can be merged. */
static bool continues(const struct view *a, const struct view *b) {
	bool adjacent = a->claim == b->claim && end_of(a) == (uintptr_t)b->start;
	return adjacent && a->prot == b->prot && a->key == b->key && a->unforked == b->unforked;
}

void views_change(void *at, size_t size, void (*change)(struct view *, const void *), const void *argument) {
	version++;
	size_t first = split((uintptr_t)at);
	size_t end = split((uintptr_t)at + ROUND(size, PAGE));
	for (size_t i = first; i < end; i++) {
		change(&views[i], argument);
	}

	/* Merge the views that have become alike, including the two neighbors of the range. */
	for (size_t i = end; i >= first && i > 0; i--) {
		if (i < view_count && continues(&views[i - 1], &views[i])) {
			views[i - 1].length += views[i].length;
			shift(i + 1, i);
		}
	}
	version++;
}

/* release_file unmaps a view's file, unless another part of the view still needs it. */
static void release_file(struct view *v) {
	void *file = v->file;
	v->file = NULL;
	if (!file) {
		return;
	}

	for (size_t i = 0; i < view_count; i++) {
		if (views[i].file == file) {
			return;
		}
	}
	sys_munmap(file, PAGE);
}

void views_remove(void *at, size_t size) {
	version++;
	size_t first = split((uintptr_t)at);
	size_t end = split((uintptr_t)at + ROUND(size, PAGE));
	for (size_t i = first; i < end; i++) {
		release_file(&views[i]);
	}
	shift(end, first);
	version++;
}

int view_open(struct view *v, const char *name, size_t size, int flags) {
	int fd;
	struct call c = {
		.request = {.op = OPEN, .length = (uint32_t)strnlen(name, PAGE), .args = {v->address, v->token, size, (uint64_t)flags}},
		.data = name,
		.receive_fd = &fd,
	};
	if (ctl_call(&c) != 0) {
		return -1;
	}

	v->address = c.reply.args[0];
	v->token = c.reply.args[1];
	v->size = c.reply.args[2];
	v->claim = c.reply.args[3];
	pid_for_mapd = (uint32_t)c.reply.args[4];
	return fd;
}

int view_unlink(const char *name) {
	struct call c = {
		.request = {.op = UNLINK, .length = (uint32_t)strnlen(name, PAGE)},
		.data = name,
	};
	return ctl_call(&c);
}

/* The one userfaultfd of all views stays open, or missing pages would read as zeros once mapd is gone. */
static int views_uffd(const struct view *v) {
	int fd = own_fd(VIEWS_UFFD);
	if (user_faults_only && !v->few_calls) {
		return fail(ENOTSUP, "%s", why_user_faults_only);
	}
	if (fd >= 0) {
		return fd;
	}

	fd = user_faults_only ? new_user_uffd(FEATURES) : new_uffd(FEATURES);
	bool forbidden = fd < 0 && errno == ENOTSUP;
	if (forbidden && v->few_calls && !user_faults_only) {
		strcpy(why_user_faults_only, last_error());
		fd = new_user_uffd(FEATURES);
		user_faults_only = fd >= 0;
	}
	return own_keep(VIEWS_UFFD, fd);
}

/* map_part maps a view without access. It does not set v->start if it fails. */
static int map_part(struct view *v, int fd, int place) {
	int type = v->file ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED;
	char *start = sys_mmap(v->start, v->length, PROT_NONE, place | type, fd, (off_t)v->offset);
	if (start == MAP_FAILED) {
		return fail(errno, "cannot map the memory at %p: %s", (void *)v->start, strerrordesc_np(errno));
	}

	raw(SYS_madvise, start, v->length, MADV_DONTFORK);
	raw(SYS_madvise, start, v->length, MADV_DONTDUMP);
	raw(SYS_madvise, start, v->length, MADV_NOHUGEPAGE);
	v->start = start;
	return 0;
}

/* watch has mapd serve the faults of n parts of a view. Only then may the program touch them. */
static int watch(struct view *v, size_t n, int uffd) {
	for (size_t i = 0; i < n; i++) {
		struct uffdio_register registration = {.range = {(uintptr_t)v[i].start, v[i].length}, .mode = ALL_FAULTS};
		if (ioctl(uffd, UFFDIO_REGISTER, &registration) != 0) {
			return fail(errno, "cannot register the memory with userfaultfd: %s", strerrordesc_np(errno));
		}
	}

	uintptr_t start = (uintptr_t)v->start;
	size_t span = end_of(&v[n - 1]) - start;
	struct call c = {.request = {.op = WATCH, .args = {v->address, v->claim, v->offset, span, start}}, .send_fd = &uffd};
	if (ctl_call(&c) != 0) {
		return -1;
	}

	for (size_t i = 0; i < n; i++) {
		long number = v[i].key ? SYS_pkey_mprotect : SYS_mprotect;
		if (syscall(number, v[i].start, v[i].length, (long)v[i].prot, (long)v[i].key) != 0) {
			return fail(errno, "cannot set the protection of the memory at %p: %s", (void *)v[i].start, strerrordesc_np(errno));
		}
	}
	return 0;
}

/* add_view records a view that overlaps no other. */
static void add_view(const struct view *v) {
	uintptr_t last_region = (end_of(v) - 1) >> 32;
	for (uintptr_t region = (uintptr_t)v->start >> 32; region <= last_region; region++) {
		view_regions[region % sizeof view_regions] = true;
	}

	version++;
	size_t i = split((uintptr_t)v->start);
	shift(i, i + 1);
	views[i] = *v;
	version++;
}

int view_map(struct view *v, int fd, int place) {
	static bool warned;

	/* Without userfaultfd, a view of dm_open falls back to copying pages. */
	int uffd = views_uffd(v);
	if (uffd < 0) {
		if (errno != ENOTSUP || !v->opens) {
			return -1;
		}
		if (!warned) {
			print_line(STDERR_FILENO, "shared memory cannot be paged in on demand: %s; access it between dm_get and dm_put",
			           last_error());
			warned = true;
		}
		v->file = sys_mmap(NULL, PAGE, PROT_NONE, MAP_SHARED, fd, 0);
	}

	if (!views_reserve() || map_part(v, fd, place) != 0) {
		release_file(v);
		return -1;
	}
	views_remove(v->start, v->length);
	if (!v->file && watch(v, 1, uffd) != 0) {
		raw(SYS_munmap, v->start, v->length);
		return -1;
	}

	add_view(v);
	return 0;
}

void *view_mmap(struct view v, int place) {
	int fd = view_open(&v, "", 0, 0);
	if (fd < 0) {
		return MAP_FAILED;
	}

	sigset_t signals = lock_views();
	void *start = view_map(&v, fd, place) ? MAP_FAILED : v.start;
	unlock_views(&signals);
	close_fd(fd);
	return start;
}

static void advise_fork(int advice) {
	for (size_t i = 0; i < view_count; i++) {
		if (!views[i].unforked) {
			raw(SYS_madvise, views[i].start, views[i].length, advice);
		}
	}
}

/* mapd would not receive the faults of an inherited view, so only a child that the library prepares gets any. It maps them again.
 * Until then they keep the memory alive, even if the parent exits at once. The caller has blocked signals. */
void views_before_fork(void) {
	pthread_mutex_lock(&lock);
	advise_fork(MADV_DOFORK);
}

void views_in_parent(void) {
	advise_fork(MADV_DONTFORK);
	pthread_mutex_unlock(&lock);
}

/* inherit maps n parts of a view again. */
static int inherit(struct view *v, size_t n) {
	struct view opened = *v;
	int fd = view_open(&opened, "", 0, 0);
	if (fd < 0) {
		return -1;
	}

	int uffd = 0;
	if (v->file) {
		/* Several groups of parts may share the old mapping, so it stays. */
		opened.file = sys_mmap(NULL, PAGE, PROT_NONE, MAP_SHARED, fd, 0);
	} else {
		uffd = views_uffd(v);
	}

	int result = uffd < 0 ? -1 : 0;
	for (size_t i = 0; i < n && result == 0; i++) {
		v[i].claim = opened.claim;
		v[i].file = opened.file;
		result = map_part(&v[i], fd, MAP_FIXED);
	}
	close_fd(fd);

	if (result != 0 || v->file) {
		return result;
	}
	return watch(v, n, uffd);
}

void views_in_child(bool shares_files) {
	if (shares_files) { /* the parent keeps using it */
		own_keep(VIEWS_UFFD, -1);
	}
	own_close(VIEWS_UFFD);

	for (size_t i = view_count; i-- > 0;) {
		if (views[i].unforked) {
			views_remove(views[i].start, views[i].length);
		}
	}

	/* The parts of a view are adjacent, and have the same claim. */
	for (size_t first = 0, end = 0; first < view_count; first = end) {
		while (end < view_count && views[end].claim == views[first].claim) {
			end++;
		}
		if (inherit(&views[first], end - first) == 0) {
			continue;
		}

		print_line(STDERR_FILENO, "this child process did not inherit the shared memory at %p: %s", (void *)views[first].start,
		           last_error());
		for (size_t i = first; i < end; i++) {
			sys_mmap(views[i].start, views[i].length, PROT_NONE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		}
	}
	pthread_mutex_unlock(&lock);
}
