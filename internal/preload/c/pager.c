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
	MIN_RESIDENT = 256,
	RESEND_US = 250000,
	MAX_RESENDS = 40, /* resends after which a heap stays local for now */
	FEATURE_POISON = 1 << 14,
	POPULATE_READ = 22,
	DONTNEED_LOCKED = 24,
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards what follows */
static size_t chunk_bytes, digest_bytes, table_bytes = PAGE;
static _Atomic bool finished; /* paging has ended, or can never begin */
static _Atomic bool asked;    /* mapd has been asked for a budget */
static _Atomic time_t retry_at;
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

static bool extend(void *base, size_t *size, size_t wanted) {
	char *end = (char *)base + *size;
	wanted = ROUND(wanted, PAGE);
	if (wanted > *size &&
	    sys_mmap(end, wanted - *size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0) != end) {
		return false;
	}
	if (wanted > *size) {
		*size = wanted;
	}
	return true;
}

static size_t table_size(size_t pages) {
	return ROUND(offsetof(struct table, entries) + pages * sizeof(uint64_t), PAGE);
}

static bool extend_table(size_t pages) {
	if (table_size(pages) > table_bytes && raw(SYS_mremap, table, table_bytes, table_size(pages)) != (long)table) {
		return false;
	}
	if (table_size(pages) > table_bytes) {
		table_bytes = table_size(pages);
	}
	return extend(digests, &digest_bytes, pages * sizeof *digests);
}

bool pager_grow(size_t top) {
	int error = errno;
	sigset_t before;
	enter(&before);
	size_t pages = top * (CHUNK / PAGE), bytes = evictor.mapped * PAGE, old = bytes;
	bool grown = top <= CHUNKS && extend(heap_base, &bytes, pages * PAGE);
	if (grown && !(grown = extend(chunks, &chunk_bytes, top * sizeof *chunks) && (!paging || extend_table(pages)))) {
		sys_munmap(heap_base + old, bytes - old);
	}
	if (grown) {
		evictor.mapped = (uint32_t)pages;
	}
	if (grown && paging) {
		raw(SYS_madvise, heap_base + old, bytes - old, MADV_NOHUGEPAGE);
		raw(SYS_madvise, heap_base + old, bytes - old, MADV_DONTFORK);
		wake_evictor();
		for (uint32_t watched; paging && (watched = evictor.watched) < pages;) {
			futex_wait(&evictor.watched, watched, 10000);
		}
		if (!paging) {
			advise_heap(MADV_DOFORK);
		}
	}
	leave(&before);
	errno = error;
	return grown;
}

/* new_table creates a table file and maps size bytes of it anywhere. The file's lock tells mapd that a process still uses it. */
static struct table *new_table(size_t size, int *fd, uint64_t *id) {
	struct rlimit most;
	struct stat s;
	size_t length = size == PAGE ? PAGE : sizeof *table;
	struct table *t = MAP_FAILED;
	*fd = getrlimit(RLIMIT_FSIZE, &most) || most.rlim_cur < length
	          ? -1
	          : memfd_create("dmalloc-heap", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (*fd >= 0 && raw(SYS_ftruncate, *fd, length) == 0 && raw(SYS_fcntl, *fd, F_ADD_SEALS, F_SEAL_SHRINK) == 0 &&
	    raw(SYS_fcntl, *fd, F_OFD_SETLK, (&(struct flock){.l_type = F_WRLCK, .l_len = 1})) == 0 && raw(SYS_fstat, *fd, &s) == 0) {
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
	if (!t || raw(SYS_mremap, t, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, table) != (long)table) {
		if (size > PAGE ||
		    sys_mmap(table, PAGE, PROT_READ | PROT_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != table) {
			print_line(STDERR_FILENO, "cannot map the heap's page table: the program is out of memory or mappings"), abort();
		}
	}
	table_bytes = size;
	table->pid = (uint64_t)getpid();
	evictor.id = id;
}

/* pager_announce lists the heap in `maps`, and lets mapd ask it to shrink. It does not wait for mapd. */
void pager_announce(void) {
	int fd;
	uint64_t id = 0;
	struct table *t = new_table(PAGE, &fd, &id);
	use_table(t, PAGE, id);
	asked = false;
	if (t && line_send(ANNOUNCE, 0, fd) && errno != EAGAIN && line_open() >= 0) {
		line_send(ANNOUNCE, 0, fd);
	}
	if (t) {
		close_fd(fd);
	}
	if (!options.keep && !options.shm && own_fd(LINE) < HIGH) { /* a program with so low a limit may need every descriptor */
		own_close(LINE);
	}
}

/* request sends a message until mapd has answered in the table, because a worker that is killed can lose one. */
static int request(uint32_t op, uint64_t id, int fd, _Atomic uint64_t *answer, unsigned tries) {
	for (; !*answer && tries > 0; tries--) {
		if (line_send(op, id, fd) && errno != EAGAIN && (op == ATTACH || line_open() < 0 || line_send(op, id, fd))) {
			return -1; /* a new line may lead to a new mapd, which could not answer ATTACH */
		}
		futex_wait(answer, 0, RESEND_US);
	}
	return *answer == ACCEPTED
	           ? 0
	           : fail(EAGAIN, "mapd does not accept the heap: its node is stopping, has restarted or serves too many programs");
}

static bool start_evictor(void) {
	static _Atomic uint32_t started;
	const int flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM | CLONE_SETTLS |
	                  CLONE_PARENT_SETTID | CLONE_CHILD_CLEARTID;
	uint64_t all = ~0ULL, before; /* with the signals that libc keeps for itself */
	int __clone(int (*)(void *), void *, int, void *, ...);
	evictor.quit = false;
	started = 0;
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &all, &before, sizeof all);
	/* A debugger that stopped the thread could wait forever for a page that it is evicting. */
	int thread =
		__clone(evict_thread, workspace + 1, flags | CLONE_UNTRACED, &started, &evictor.thread, workspace->tls, &evictor.thread);
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &before, NULL, sizeof all);
	while (thread > 0 && !started) {
		futex_wait(&started, 0, RESEND_US);
	}
	if (started != ACCEPTED) {
		return fail(EAGAIN, "the program cannot start a thread"), false;
	}
	table->paused = 0;
	wake_evictor();
	return true;
}

static void join_evictor(void) {
	for (uint32_t thread; (thread = evictor.thread);) {
		futex_wait(&evictor.thread, thread, RESEND_US);
		while (!evictor.thread && raw(SYS_tgkill, getpid(), thread, 0) == 0) { /* it is still a member of the process */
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
		size_t n = evictor.mapped - first < GROUP ? evictor.mapped - first : GROUP;
		for (size_t i = raw(SYS_mincore, page_at(first), n * PAGE, present) ? n : 0; i < n; i++) {
			if (present[i] & 1 && atomic_compare_exchange_strong(&table->entries[first + i], &(uint64_t){ABSENT}, HERE)) {
				table->groups[first / GROUP] = OCCUPIED;
				table->resident++;
			}
		}
	}
}

static int open_uffd(void) {
	return evictor.uffd = own_keep(HEAP_UFFD, new_uffd(FEATURE_POISON));
}

/* serve has mapd serve the faults of the heap, whose table it already knows. */
static int serve(unsigned tries) {
	evictor.watched = evictor.thread = 0;
	evictor.orphaned = false;
	table->paused = 1; /* until the evictor runs, because this thread's stack may be in the heap */
	int result = request(ATTACH, evictor.id, evictor.uffd, &table->served, tries);
	evictor.line = own_fd(LINE);
	return evict_register() ? result : fail(ENOTSUP, "cannot register the heap with userfaultfd");
}

static int begin_paging(size_t limit) {
	static size_t workspace_bytes;
	int fd;
	uint64_t id;
	/* Children need the device if they have lost the right to the system call. */
	if (own_fd(UFFD_DEVICE) < 0) {
		own_keep(UFFD_DEVICE, (int)raw(SYS_openat, AT_FDCWD, "/dev/userfaultfd", O_RDWR | O_CLOEXEC));
	}
	if (open_uffd() < 0) {
		return -1;
	}
	if (!extend(workspace, &workspace_bytes, sizeof *workspace) ||
	    !extend(digests, &digest_bytes, evictor.mapped * sizeof *digests) ||
	    raw(SYS_getrandom, workspace->key, sizeof workspace->key) != sizeof workspace->key) {
		return fail(ENOMEM, "cannot create the heap's page table; check ulimit -v");
	}
	size_t size = table_size(evictor.mapped);
	struct table *t = new_table(size, &fd, &id);
	if (!t) {
		return -1;
	}
	t->budget = table->budget;
	t->keep = ROUND(options.keep, PAGE) / PAGE;
	for (t->ring = 32; t->ring < RING && t->ring < limit / 32;) {
		t->ring *= 2;
	}
	int result = request(ANNOUNCE, 0, fd, &t->known, MAX_RESENDS);
	close_fd(fd);
	if (result == 0 && t->known_base != t->base) {
		result = fail(ENOTSUP, "the node runs an older dmalloc, which cannot page the heap of a rank; restart the node");
	}
	if (result) {
		return sys_munmap(t, size), -1;
	}
	use_table(t, size, id);
	advise_heap(MADV_NOHUGEPAGE);
	if (serve(MAX_RESENDS)) {
		return evict_finish(), -1;
	}
	finished = paging = true;
	seal();
	find_resident();
	if (start_evictor()) {
		return 0;
	}
	end_paging();
	return -1;
}

static size_t smaller(size_t a, size_t b) {
	return a && a < b ? a : b;
}

/* limit is the number of pages that the heap may have on this machine. */
static size_t limit(void) {
	size_t pages = smaller(table->budget, smaller(ROUND(options.keep, PAGE) / PAGE, SIZE_MAX));
	return pages < MIN_RESIDENT ? MIN_RESIDENT : pages;
}

/* pager_consider begins paging before malloc returns memory that could exceed the limit. */
void pager_consider(void) {
	static bool warned;
	size_t pages = ((size_t)heap_used + heap_dirty) * (CHUNK / PAGE);
	if (finished || (pages <= limit() ? asked || pages <= PAGED_FROM : time(NULL) < retry_at)) {
		return;
	}
	int error = errno;
	sigset_t before;
	enter(&before);
	if (table->pid != (uint64_t)getpid()) { /* a child of vfork, or of a raw system call, has its parent's table */
		retry_at = time(NULL) + 1;
	}
	if (!atomic_exchange(&asked, true) && pages <= limit() && line_send(NUDGE, evictor.id, -1) == 0) {
		futex_wait(&table->budget, 0, RESEND_US);
	}
	if (!finished && pages > limit() && time(NULL) >= retry_at && begin_paging(limit())) {
		finished |= errno == ENOTSUP;
		if (options.keep && !warned) {
			stays_local(), warned = true;
		}
		own_close(HEAP_UFFD);
		retry_at = time(NULL) + 10;
	}
	leave(&before);
	errno = error;
}

/* forget clears the entries of pages whose contents are about to be dropped, so that old contents never come back. */
static void forget(char *start, size_t size) {
	size_t first = (size_t)(start - heap_base) / PAGE, end = first + size / PAGE + (size % PAGE != 0);
	for (size_t page = first; paging && page < end && page < evictor.mapped; page++) {
		if (table->groups[page / GROUP] == UNUSED) {
			page |= GROUP - 1;
			continue;
		}
		uint64_t e = table->entries[page];
		for (unsigned tries = 0;
		     e & (FILLING | LEAVING) || (e && !atomic_compare_exchange_strong(&table->entries[page], &e, ABSENT));
		     e = table->entries[page]) {
			if (++tries > 100) {
				futex_wait(&table->entries[page], e, 50);
			}
		}
		if ((e & STATE) == HERE) {
			table->resident--;
		}
	}
	table->discards++;
}

/* A mapping or a hole that replaces a part of the heap is not registered with userfaultfd, so its pages must not leave or return.
 */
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
	if ((advice == MADV_DONTNEED || advice == DONTNEED_LOCKED) && (uintptr_t)start % PAGE == 0) {
		forget(start, size);
	}
	int result = (int)raw(SYS_madvise, start, size, advice);
	leave(&before);
	return result;
}

/* touch fetches the pages around an address in the heap. A child uses its stack and thread-local storage before mapd serves it.
 */
static void touch(const void *p, size_t below, size_t above) {
	for (uintptr_t at = ((uintptr_t)p - below) / PAGE * PAGE; in_heap(p) && at < (uintptr_t)p + above; at += PAGE) {
		raw(SYS_madvise, at, PAGE, POPULATE_READ);
	}
}

/* No page leaves during a fork. A copy of the table therefore names all that the child lacks, and mapd keeps those pages for it.
 */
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
	if ((child_table.at = new_table(table_bytes, &fd, &child_table.id))) {
		if (request(INHERIT, evictor.id, fd, &child_table.at->known, ~0U)) {
			sys_munmap(child_table.at, table_bytes), child_table.at = NULL;
		}
		close_fd(fd);
	}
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

void pager_in_child(bool shares_files) {
	if (!shares_files) {
		own_close(HEAP_UFFD);
	}
	evictor.thread = 0;
	paging = child_table.at != NULL;
	if (!child_table.at) {
		pager_announce();
		return leave(&signals_of_fork);
	}
	use_table(child_table.at, table_bytes, child_table.id);
	if (open_uffd() < 0 || serve(~0U)) {
		if (table->away && (evictor.uffd < 0 || errno == ENOTSUP)) { /* the lost pages cannot even be poisoned */
			print_line(STDERR_FILENO, "this child process cannot fetch its parent's heap: %s", last_error()), abort();
		}
		evict_finish();
	} else if (seal(), !start_evictor()) {
		stays_local();
		end_paging();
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
