#include "view.h"
#include "ctlsock.h"

/* As in package uffd. */
#define FEATURES (1 << 0 | 1 << 5 | 1 << 8 | 1 << 10 | 1 << 11 | 1 << 12 | 1 << 14)
#define ALL_FAULTS 7

pthread_mutex_t views_lock = PTHREAD_MUTEX_INITIALIZER;
struct view *_Atomic views;

/* A guard is the range of a read-only view. Guards are reused but never freed, so mprotect can search them without a lock. */
static struct guard {
	_Atomic uintptr_t start, end; /* end is 0 in an unused guard */
	struct guard *next;
} *_Atomic guards;

sigset_t lock_views(void) {
	sigset_t all, before;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	pthread_mutex_lock(&views_lock);
	return before;
}

void unlock_views(const sigset_t *signals) {
	pthread_mutex_unlock(&views_lock);
	pthread_sigmask(SIG_SETMASK, signals, NULL);
}

static struct guard *unused_guard(void) {
	struct guard *g = guards;
	while (g && g->end)
		g = g->next;
	if (!g && (g = __libc_calloc(1, sizeof *g))) {
		g->next = guards;
		guards = g;
	}
	return g;
}

bool view_is_read_only(const void *p, size_t size) {
	for (struct guard *g = guards; g && size > 0; g = g->next)
		if ((uintptr_t)p < g->end && g->start < (uintptr_t)p + size)
			return true;
	return false;
}

void view_trim(struct view *v, char *start, char *end) {
	v->offset += (size_t)(start - v->start);
	v->length = (size_t)(end - start);
	v->start = start;
	if (v->guard) {
		v->guard->start = (uintptr_t)start;
		v->guard->end = (uintptr_t)end;
	}
}

int view_open(struct view *v, const char *name, size_t size, int flags) {
	int fd;
	struct call c = {.request = {OPEN, (uint32_t)strnlen(name, PAGE), {v->address, v->token, size, (uint64_t)flags}}, .data = name, .receive_fd = &fd};
	if (ctl_call(&c))
		return -1;
	v->address = c.reply.args[0];
	v->token = c.reply.args[1];
	v->size = c.reply.args[2];
	v->claim = c.reply.args[3];
	return fd;
}

int view_unlink(const char *name, int flags) {
	return ctl_call(&(struct call){.request = {UNLINK, (uint32_t)strnlen(name, PAGE), {[3] = (uint64_t)flags}}, .data = name});
}

static void forget(struct view *v) {
	struct stat s;
	if (fstat(v->uffd, &s) == 0 && s.st_ino == v->inode)
		close_fd(v->uffd);
	if (v->file)
		sys_munmap(v->file, PAGE);
	v->uffd = -1;
	v->file = NULL;
}

/* watch has mapd serve the faults of a view. Only then may the program touch it. */
static int watch(struct view *v) {
	madvise(v->start, v->length, MADV_DONTDUMP);
	madvise(v->start, v->length, MADV_NOHUGEPAGE);
	if (ioctl(v->uffd, UFFDIO_REGISTER, &(struct uffdio_register){.range = {(uintptr_t)v->start, v->length}, .mode = ALL_FAULTS}))
		return fail(errno, "cannot register the memory with userfaultfd: %s", strerrordesc_np(errno));
	if (ctl_call(&(struct call){.request = {WATCH, 0, {v->address, v->claim, v->offset, v->length, (uintptr_t)v->start}}, .send_fd = &v->uffd}))
		return -1;
	return mprotect(v->start, v->length, v->prot);
}

static int attach(struct view *v, int fd, int place) {
	static bool warned;
	struct stat s;
	if ((v->uffd = new_uffd(FEATURES)) >= 0) {
		fstat(v->uffd = move_fd_high(v->uffd), &s);
		v->inode = s.st_ino;
	} else if (errno != ENOTSUP || !v->opens) {
		return -1;
	} else {
		if (!warned)
			print_line(STDERR_FILENO, "shared memory cannot be paged in on demand: %s; access it between dm_get and dm_put", last_error());
		warned = true;
		v->file = sys_mmap(NULL, PAGE, PROT_NONE, MAP_SHARED, fd, 0);
	}
	char *start = sys_mmap(v->start, v->length, PROT_NONE, place | (v->file ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED), fd, (off_t)v->offset);
	if (start == MAP_FAILED)
		fail(errno, "cannot map the memory at %p: %s", (void *)v->start, strerrordesc_np(errno));
	else if (madvise(v->start = start, v->length, MADV_DONTFORK) == 0 && (v->file || watch(v) == 0))
		return 0;
	int error = errno;
	sys_munmap(start, v->length);
	forget(v);
	errno = error;
	return -1;
}

int view_map(struct view *v, int fd, int place) {
	struct view *kept = __libc_malloc(sizeof *kept);
	if (!kept || (v->read_only && !(v->guard = unused_guard())) || attach(v, fd, place)) {
		__libc_free(kept);
		return -1;
	}
	view_trim(v, v->start, v->start + v->length);
	v->next = views;
	*kept = *v;
	views = kept;
	return 0;
}

struct view *view_at(const void *p, size_t size) {
	struct view *v = views;
	while (v && (uintptr_t)p - (uintptr_t)v->start >= v->length && (uintptr_t)v->start - (uintptr_t)p >= size)
		v = v->next;
	return v;
}

void view_drop(struct view *v) {
	if (views == v)
		views = v->next;
	for (struct view *before = views; before; before = before->next)
		if (before->next == v)
			before->next = v->next;
	if (v->guard)
		v->guard->end = 0;
	forget(v);
	__libc_free(v);
}

/* A child does not inherit its parent's views, because mapd would not receive their faults. It maps them again. */
void views_in_child(void) {
	for (struct view *v = views; v; v = v->next)
		sys_mmap(v->start, v->length, PROT_NONE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	for (struct view *v = views; v; v = v->next) {
		forget(v);
		int fd = view_open(v, "", 0, 0);
		if (fd < 0 || attach(v, fd, MAP_FIXED))
			print_line(STDERR_FILENO, "this child process did not inherit the shared memory at %p: %s", (void *)v->start, last_error());
		close_fd(fd);
	}
}
