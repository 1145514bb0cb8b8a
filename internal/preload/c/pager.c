/* Starts and ends the paging of the private heap, and keeps it consistent when the heap grows, discards pages or is forked. */
#include "pager.h"
#include "chunks.h"
#include "ctlsock.h"
#include "descriptors.h"
#include "evict.h"
#include "options.h"

#include <poll.h>
#include <sched.h>
#include <stddef.h>
#include <sys/random.h>
#include <sys/resource.h>

enum {
	PAGED_FROM = 16384, /* pages: mapd never asks a smaller heap to shrink */
	MIN_RESIDENT = 256, /* pages that may always stay on this machine */
	RESEND_US = 250000,
	MAX_RESENDS = 40, /* resends after which a heap stays local for now */
};

#define UNLIMITED_RESENDS (~0U)

/* Constants of the kernel that older headers lack. */
enum { FEATURE_POISON = 1 << 14, POPULATE_READ = 22, DONTNEED_LOCKED = 24 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards what follows */
static size_t chunk_bytes;                               /* the mapped size of chunks */
static size_t digest_bytes;                              /* of digests */
static size_t table_bytes = PAGE;                        /* of table */
static _Atomic bool finished;                            /* paging has ended, or can never begin */
static _Atomic bool asked;                               /* mapd has been asked for a budget */
static _Atomic time_t retry_at;                          /* paging does not begin before this time */

/* These are valid during a fork. */
static struct {
	struct table *at;
	uint64_t id;
} child_table;
static sigset_t signals_of_fork;

/* Signals are blocked while a thread has the lock, because a handler may fork. */
static void enter(sigset_t *before) {
	sigset_t all;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, before);
	pthread_mutex_lock(&lock);
}

static void leave(const sigset_t *before) {
	sigset_t copy = *before;
	pthread_mutex_unlock(&lock);
	pthread_sigmask(SIG_SETMASK, &copy, NULL);
}

static void wake_evictor(void) {
	table->wakeups++;
	futex_wake(&table->wakeups);
}

static void advise_heap(int advice) {
	raw(SYS_madvise, heap_base, evictor.mapped * PAGE, advice);
}

/* seal withholds the heap from a child that the library has not prepared, which would read zeros where pages are away. */
static void seal(void) {
	advise_heap(MADV_DONTFORK);
	if (!paging) { /* the evictor has just ended it */
		advise_heap(MADV_DOFORK);
	}
}

/* extend maps more memory after the *size bytes at base, so that there are at least wanted bytes. */
static bool extend(void *base, size_t *size, size_t wanted) {
	wanted = ROUND(wanted, PAGE);
	if (wanted <= *size) {
		return true;
	}

	char *end = (char *)base + *size;
	int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
	if (sys_mmap(end, wanted - *size, PROT_READ | PROT_WRITE, flags, -1, 0) != end) {
		return false;
	}
	*size = wanted;
	return true;
}

static size_t table_size(size_t pages) {
	return ROUND(offsetof(struct table, entries) + pages * sizeof(uint64_t), PAGE);
}

static bool extend_table(size_t pages) {
	size_t size = table_size(pages);
	if (size > table_bytes) {
		if (raw(SYS_mremap, table, table_bytes, size) != (long)table) {
			return false;
		}
		table_bytes = size;
	}
	return extend(digests, &digest_bytes, pages * sizeof *digests);
}

/* await_registration waits until the evictor has registered the heap's first pages with userfaultfd, or paging has ended. */
static void await_registration(size_t pages) {
	while (paging) {
		uint32_t watched = evictor.watched;
		if (watched >= pages) {
			return;
		}
		futex_wait(&evictor.watched, watched, 10000);
	}
}

static bool grow_locked(size_t top) {
	size_t pages = top * (CHUNK / PAGE);
	size_t old_size = evictor.mapped * PAGE;
	size_t size = old_size;
	if (top > CHUNKS || !extend(heap_base, &size, pages * PAGE)) {
		return false;
	}
	char *added = heap_base + old_size;
	size_t added_size = size - old_size;

	bool has_metadata = extend(chunks, &chunk_bytes, top * sizeof *chunks);
	if (has_metadata && paging) {
		has_metadata = extend_table(pages);
	}
	if (!has_metadata) {
		sys_munmap(added, added_size);
		return false;
	}
	evictor.mapped = (uint32_t)pages;

	if (paging) {
		raw(SYS_madvise, added, added_size, MADV_NOHUGEPAGE);
		raw(SYS_madvise, added, added_size, MADV_DONTFORK);
		wake_evictor();
		await_registration(pages);
		if (!paging) { /* the evictor has just ended it */
			advise_heap(MADV_DOFORK);
		}
	}
	return true;
}

bool pager_grow(size_t top) {
	int error = errno;
	sigset_t before;
	enter(&before);
	bool grown = grow_locked(top);
	leave(&before);
	errno = error;
	return grown;
}

/* create_table_file returns an empty file, or -1. Exceeding the limit on the size of files would raise SIGXFSZ. */
static int create_table_file(size_t length) {
	struct rlimit most;
	if (getrlimit(RLIMIT_FSIZE, &most) != 0 || most.rlim_cur < length) {
		return -1;
	}
	return memfd_create("dmalloc-heap", MFD_CLOEXEC | MFD_ALLOW_SEALING);
}

/* prepare_table_file sets the file's length, and locks it. The lock tells mapd that a process still uses the table. */
static bool prepare_table_file(int fd, size_t length) {
	if (raw(SYS_ftruncate, fd, length) != 0) {
		return false;
	}
	if (raw(SYS_fcntl, fd, F_ADD_SEALS, F_SEAL_SHRINK) != 0) {
		return false;
	}
	struct flock first_byte = {.l_type = F_WRLCK, .l_len = 1};
	return raw(SYS_fcntl, fd, F_OFD_SETLK, &first_byte) == 0;
}

/* new_table creates a table file and maps size bytes of it anywhere. It returns NULL on failure. */
static struct table *new_table(size_t size, int *fd, uint64_t *id) {
	size_t length = size == PAGE ? PAGE : sizeof *table;
	*fd = create_table_file(length);

	struct stat s;
	struct table *t = MAP_FAILED;
	if (*fd >= 0 && prepare_table_file(*fd, length) && raw(SYS_fstat, *fd, &s) == 0) {
		t = sys_mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, *fd, 0);
	}
	if (t == MAP_FAILED) {
		close_fd(*fd);
		fail(ENOMEM, "cannot create the heap's page table; check ulimit -f, -n and -v");
		return NULL;
	}

	raw(SYS_madvise, t, size, MADV_DONTDUMP);
	t->pid = (uint64_t)getpid();
	t->base = heap_base == HEAP_BASE ? 0 : (uintptr_t)heap_base;
	t->used = heap_used * (CHUNK / PAGE);
	*id = s.st_ino;
	return t;
}

/* use_table puts a table in the place of the current one. With NULL, mapd does not know the heap. */
static void use_table(struct table *t, size_t size, uint64_t id) {
	if (table_bytes > PAGE) {
		sys_munmap((char *)table + PAGE, table_bytes - PAGE);
	}

	/* A table of one page is only for mapd's information, so private memory can stand in for it. */
	bool placed = t && raw(SYS_mremap, t, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, table) == (long)table;
	if (!placed && size <= PAGE) {
		placed = sys_mmap(table, PAGE, PROT_READ | PROT_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == table;
	}
	if (!placed) {
		print_line(STDERR_FILENO, "cannot map the heap's page table: the program is out of memory or mappings");
		abort();
	}

	table_bytes = size;
	table->pid = (uint64_t)getpid();
	evictor.id = id;
}

/* send_unless_broken sends a message on the line. It returns false if the line is broken, and true if it is merely full. */
static bool send_unless_broken(uint32_t op, uint64_t argument, int fd) {
	return line_send(op, argument, fd) == 0 || errno == EAGAIN;
}

/* pager_announce lists the heap in `maps`, and lets mapd ask it to shrink. It does not wait for mapd. */
void pager_announce(void) {
	int fd;
	uint64_t id = 0;
	struct table *t = new_table(PAGE, &fd, &id);
	use_table(t, PAGE, id);
	asked = false;

	if (t) {
		bool broken = !send_unless_broken(ANNOUNCE, 0, fd);
		if (broken && line_open() >= 0) {
			line_send(ANNOUNCE, 0, fd);
		}
		close_fd(fd);
	}

	/* A program whose limit is so low that the line did not get a high number may need every descriptor. */
	if (!options.keep && !options.shm && own_fd(LINE) < HIGH) {
		own_close(LINE);
	}
}

/* request sends a message until mapd has answered in the table, because a worker that is killed can lose one. */
static int request(uint32_t op, uint64_t id, int fd, _Atomic uint64_t *answer, unsigned tries) {
	for (; !*answer && tries > 0; tries--) {
		if (!send_unless_broken(op, id, fd)) {
			/* A new line may lead to a new mapd, which could not answer ATTACH. */
			if (op == ATTACH || line_open() < 0) {
				return -1;
			}
			if (line_send(op, id, fd) != 0) {
				return -1;
			}
		}
		futex_wait(answer, 0, RESEND_US);
	}

	if (*answer != ACCEPTED) {
		return fail(EAGAIN, "mapd does not accept the heap: its node is stopping, has restarted or serves too many programs");
	}
	return 0;
}

static bool start_evictor(void) {
	static _Atomic uint32_t started;
	int __clone(int (*)(void *), void *, int, void *, ...);
	evictor.quit = false;
	started = 0;

	/* The thread is untraced, because a debugger that stopped it could wait forever for a page that it is evicting. */
	int flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM | CLONE_SETTLS |
	            CLONE_PARENT_SETTID | CLONE_CHILD_CLEARTID | CLONE_UNTRACED;
	void *stack_top = workspace + 1;

	/* It inherits a mask with all signals, including those that libc keeps for itself. */
	uint64_t all = ~0ULL;
	uint64_t before;
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &all, &before, sizeof all);
	int thread = __clone(evict_thread, stack_top, flags, &started, &evictor.thread, workspace->tls, &evictor.thread);
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &before, NULL, sizeof all);

	while (thread > 0 && !started) {
		futex_wait(&started, 0, RESEND_US);
	}
	if (started != ACCEPTED) {
		fail(EAGAIN, "the program cannot start a thread");
		return false;
	}

	table->paused = 0;
	wake_evictor();
	return true;
}

static void join_evictor(void) {
	for (uint32_t thread = evictor.thread; thread != 0; thread = evictor.thread) {
		futex_wait(&evictor.thread, thread, RESEND_US);

		/* After the kernel has cleared its ID, the thread remains a member of the process for a moment. */
		while (!evictor.thread && raw(SYS_tgkill, getpid(), thread, 0) == 0) {
			sched_yield();
		}
	}
}

static void stays_local(void) {
	print_line(STDERR_FILENO, "the whole heap stays on this machine: %s", last_error());
}

/* end_paging has mapd bring all pages back. It is the fallback whenever paging cannot continue. */
static void end_paging(void) {
	table->recall = 1;
	wake_evictor();
	join_evictor();
	evictor.quit = false;
	if (paging) {
		evict_until_done();
	}
	own_close(HEAP_UFFD);
}

/* find_resident marks the pages that the program touched before paging began. */
static void find_resident(void) {
	static unsigned char present[GROUP];
	for (size_t first = 0; first < evictor.mapped; first += GROUP) {
		size_t n = least(evictor.mapped - first, GROUP);
		if (raw(SYS_mincore, page_at(first), n * PAGE, present) != 0) {
			continue;
		}

		for (size_t i = 0; i < n; i++) {
			uint64_t expected = ABSENT;
			if ((present[i] & 1) && atomic_compare_exchange_strong(&table->entries[first + i], &expected, HERE)) {
				table->groups[first / GROUP] = OCCUPIED;
				table->resident++;
			}
		}
	}
}

static int open_uffd(void) {
	evictor.uffd = own_keep(HEAP_UFFD, new_uffd(FEATURE_POISON));
	return evictor.uffd;
}

/* serve has mapd serve the faults of the heap, whose table it already knows. */
static int serve(unsigned tries) {
	evictor.thread = 0;
	evictor.watched = 0;
	evictor.orphaned = false;
	table->paused = 1; /* until the evictor runs, because this thread's stack may be in the heap */

	int result = request(ATTACH, evictor.id, evictor.uffd, &table->served, tries);
	evictor.line = own_fd(LINE);
	if (!evict_register()) {
		return fail(ENOTSUP, "cannot register the heap with userfaultfd");
	}
	return result;
}

/* prepare_workspace maps the evictor's memory, and chooses the key of the digests. */
static bool prepare_workspace(void) {
	static size_t workspace_bytes;
	if (!extend(workspace, &workspace_bytes, sizeof *workspace)) {
		return false;
	}
	if (!extend(digests, &digest_bytes, evictor.mapped * sizeof *digests)) {
		return false;
	}
	return raw(SYS_getrandom, workspace->key, sizeof workspace->key) == sizeof workspace->key;
}

/* announce_full_table replaces the table of one page with one for paging, once mapd has accepted that. */
static int announce_full_table(size_t limit) {
	int fd;
	uint64_t id;
	size_t size = table_size(evictor.mapped);
	struct table *t = new_table(size, &fd, &id);
	if (!t) {
		return -1;
	}

	t->budget = table->budget;
	t->keep = ROUND(options.keep, PAGE) / PAGE;
	/* The outbox has a power of two of pages, about a 32nd of the limit. */
	t->ring = 32;
	while (t->ring < RING && t->ring < limit / 32) {
		t->ring *= 2;
	}

	int result = request(ANNOUNCE, 0, fd, &t->known, MAX_RESENDS);
	close_fd(fd);
	if (result != 0) {
		sys_munmap(t, size);
		return -1;
	}

	use_table(t, size, id);
	return 0;
}

static int begin_paging(size_t limit) {
	/* Children need the device if they have lost the right to the system call. */
	if (own_fd(UFFD_DEVICE) < 0) {
		int device = (int)raw(SYS_openat, AT_FDCWD, "/dev/userfaultfd", O_RDWR | O_CLOEXEC);
		own_keep(UFFD_DEVICE, device);
	}
	if (open_uffd() < 0) {
		return -1;
	}
	if (!prepare_workspace()) {
		return fail(ENOMEM, "cannot create the heap's page table; check ulimit -v");
	}
	if (announce_full_table(limit) != 0) {
		return -1;
	}

	advise_heap(MADV_NOHUGEPAGE);
	if (serve(MAX_RESENDS) != 0) {
		evict_finish();
		return -1;
	}

	paging = true;
	finished = true;
	seal();
	find_resident();
	if (!start_evictor()) {
		end_paging();
		return -1;
	}
	return 0;
}

/* tighter returns the smaller of two limits. The first is 0 if it is not set. */
static size_t tighter(size_t optional, size_t other) {
	return optional && optional < other ? optional : other;
}

/* limit is the number of pages that the heap may have on this machine. */
static size_t limit(void) {
	size_t by_option = tighter(ROUND(options.keep, PAGE) / PAGE, SIZE_MAX);
	size_t pages = tighter(table->budget, by_option);
	return greatest(pages, MIN_RESIDENT);
}

/* needs_decision reports whether a heap with so many pages should begin paging, or ask mapd for a budget. */
static bool needs_decision(size_t pages) {
	if (finished) {
		return false;
	}
	if (pages > limit()) {
		return time(NULL) >= retry_at;
	}
	return !asked && pages > PAGED_FROM;
}

static void try_paging(void) {
	static bool warned;
	if (begin_paging(limit()) == 0) {
		return;
	}

	finished |= errno == ENOTSUP;
	if (options.keep && !warned) {
		stays_local();
		warned = true;
	}
	own_close(HEAP_UFFD);
	retry_at = time(NULL) + 10;
}

/* pager_consider begins paging before malloc returns memory that could exceed the limit. */
void pager_consider(void) {
	size_t pages = ((size_t)heap_used + heap_dirty) * (CHUNK / PAGE);
	if (!needs_decision(pages)) {
		return;
	}

	int error = errno;
	sigset_t before;
	enter(&before);

	/* A child of vfork, or of a raw system call, has its parent's table. */
	if (table->pid != (uint64_t)getpid()) {
		retry_at = time(NULL) + 1;
	}

	bool first_time = !atomic_exchange(&asked, true);
	if (first_time && pages <= limit() && line_send(NUDGE, evictor.id, -1) == 0) {
		futex_wait(&table->budget, 0, RESEND_US);
	}

	if (!finished && pages > limit() && time(NULL) >= retry_at) {
		try_paging();
	}

	leave(&before);
	errno = error;
}

/* clear_entry waits until a page is neither arriving nor leaving, and then makes it ABSENT. It returns the previous entry. */
static uint64_t clear_entry(size_t page) {
	enum { SPINS = 100 };
	for (unsigned tries = 1;; tries++) {
		uint64_t entry = table->entries[page];
		if (entry == ABSENT) {
			return entry;
		}
		bool moving = entry & (FILLING | LEAVING);
		if (!moving && atomic_compare_exchange_strong(&table->entries[page], &entry, ABSENT)) {
			return entry;
		}
		if (tries > SPINS) {
			futex_wait(&table->entries[page], entry, 50);
		}
	}
}

/* forget clears the entries of pages whose contents are about to be dropped, so that old contents never come back. */
static void forget(char *start, size_t size) {
	size_t first = (size_t)(start - heap_base) / PAGE;
	size_t end = first + size / PAGE + (size % PAGE != 0);
	for (size_t page = first; paging && page < end && page < evictor.mapped; page++) {
		if (table->groups[page / GROUP] == UNUSED) {
			page |= GROUP - 1; /* skip the rest of the group */
			continue;
		}
		uint64_t old = clear_entry(page);
		if ((old & STATE) == HERE) {
			table->resident--;
		}
	}
	table->discards++;
}

/* A mapping or a hole that replaces a part of the heap is not registered with userfaultfd, so its pages must not
 * leave or return. */
void *pager_replaced(void *start, size_t size) {
	if (!paging || !in_heap(start)) {
		return start;
	}

	sigset_t before;
	enter(&before);
	forget(start, size);
	leave(&before);
	return start;
}

/* pager_advise is madvise for the heap. It returns a negated error number. */
int pager_advise(char *start, size_t size, int advice) {
	sigset_t before;
	enter(&before);
	if (paging && advice == MADV_FREE) {
		advice = MADV_DONTNEED;
	}
	if (paging && advice == MADV_HUGEPAGE) {
		advice = MADV_NOHUGEPAGE;
	}

	bool discards = advice == MADV_DONTNEED || advice == DONTNEED_LOCKED;
	if (discards && (uintptr_t)start % PAGE == 0) {
		forget(start, size);
	}
	int result = (int)raw(SYS_madvise, start, size, advice);
	leave(&before);
	return result;
}

/* touch fetches the pages around an address in the heap. A child uses its stack and thread-local storage before
 * mapd serves it. */
static void touch(const void *p, size_t below, size_t above) {
	if (!in_heap(p)) {
		return;
	}
	for (uintptr_t at = ROUND_DOWN((uintptr_t)p - below, PAGE); at < (uintptr_t)p + above; at += PAGE) {
		raw(SYS_madvise, at, PAGE, POPULATE_READ);
	}
}

/* No page leaves during a fork. A copy of the table therefore names all that the child lacks, and mapd keeps those
 * pages for it. */
void pager_before_fork(const char *child_stack) {
	sigset_t before;
	enter(&before);
	signals_of_fork = before;
	child_table.at = NULL;
	if (!paging) {
		return;
	}

	table->paused = 1;
	while (table->evicting) {
		futex_wait(&table->evicting, 1, 1000);
	}

	touch(&before, 8 * PAGE, 2 * PAGE);
	touch(child_stack, 8 * PAGE, 0);
	touch((void *)pthread_self(), 0, PAGE);
	touch(&errno, PAGE, PAGE);
	touch(last_error(), PAGE, PAGE);

	int fd;
	child_table.at = new_table(table_bytes, &fd, &child_table.id);
	if (child_table.at) {
		if (request(INHERIT, evictor.id, fd, &child_table.at->known, UNLIMITED_RESENDS) != 0) {
			sys_munmap(child_table.at, table_bytes);
			child_table.at = NULL;
		}
		close_fd(fd);
	}

	/* Without a table for the child, all pages have to come back first. */
	if (!child_table.at) {
		bool expected = table->recall || evictor.orphaned;
		end_paging();
		if (!expected && !evictor.orphaned) {
			stays_local();
		}
	}
	advise_heap(MADV_DOFORK);
}

void pager_in_parent(void) {
	if (child_table.at) {
		sys_munmap(child_table.at, table_bytes);
		seal();
		table->paused = 0;
		wake_evictor();
	}
	leave(&signals_of_fork);
}

/* page_in_child continues paging in a child, with the table that its parent has prepared. */
static void page_in_child(void) {
	use_table(child_table.at, table_bytes, child_table.id);

	bool served = open_uffd() >= 0 && serve(UNLIMITED_RESENDS) == 0;
	if (!served) {
		/* Without a userfaultfd, the lost pages cannot even be poisoned. */
		if (table->away && (evictor.uffd < 0 || errno == ENOTSUP)) {
			print_line(STDERR_FILENO, "this child process cannot fetch its parent's heap: %s", last_error());
			abort();
		}
		evict_finish();
		return;
	}

	seal();
	if (!start_evictor()) {
		stays_local();
		end_paging();
	}
}

void pager_in_child(bool shares_files) {
	if (!shares_files) {
		own_close(HEAP_UFFD);
	}
	evictor.thread = 0;

	paging = child_table.at != NULL;
	if (child_table.at) {
		page_in_child();
	} else {
		pager_announce();
	}
	leave(&signals_of_fork);
}

bool pager_suspend(sigset_t *signals) {
	if (!paging || table->pid != (uint64_t)getpid()) { /* a child of vfork shares the memory, but not the thread */
		return false;
	}

	enter(signals);
	table->paused = 1;
	if (own_fd(LINE) != evictor.line || own_fd(HEAP_UFFD) != evictor.uffd) {
		fail(EBADF, "the program has closed the descriptors of dmalloc");
		stays_local();
		end_paging();
	}

	evictor.quit = true;
	wake_evictor();
	join_evictor();
	return true;
}

void pager_resume(const sigset_t *signals) {
	int error = errno;
	if (paging && !start_evictor()) {
		stays_local();
		end_paging();
	}
	leave(signals);
	errno = error;
}
