/* The pager is a thread that begins when the heap has grown. It has descriptors of its own, which the program cannot close, takes
 * no signals, and never touches the heap. */
#include "heap.h"

#include <dlfcn.h>
#include <poll.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>

enum {
	PAGED_FROM = 2048, /* chunks from which on mapd may ask for some, if memory is short */
	LEAST_KEPT = 32,
	LIVES = 2,
	HOT_LIVES = 8, /* of a chunk that was missed soon after it went */
	LOOK_MS = 200,
};

#define ALL_BACK UINT64_MAX
#define FEATURE_POISON (1 << 14)
#define IOCTL_POISON 0xc020aa08

struct table *table;
_Atomic bool paging;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards lives, slots and what follows */
static uint32_t here, hand, gone;
static bool forking;
static int childs_table = -1;

static _Atomic bool begun;
static sem_t ready;
static int uffd, line, table_fd = -1;
static time_t rest_until;
static _Alignas(4096) char buffer[CHUNK], zeros[CHUNK];
static char *aside; /* where a chunk lies while it is sent */

/* The program's threads block signals while they have the lock: a handler might wait for the pager. */
static void enter(sigset_t *before) {
	sigset_t all;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, before);
	pthread_mutex_lock(&lock);
}

static void leave(const sigset_t *before) {
	pthread_mutex_unlock(&lock);
	pthread_sigmask(SIG_SETMASK, before, NULL);
}

/* new_table makes the file of a table. Its lock tells mapd that the program lives. */
static int new_table(void) {
	struct rlimit most;
	if (getrlimit(RLIMIT_FSIZE, &most) || most.rlim_cur < sizeof *table)
		return -1;
	int fd = memfd_create("dmalloc-heap", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (syscall(SYS_ftruncate, fd, sizeof *table) == 0 && fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK) == 0 &&
	    fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK, .l_len = 1}) == 0)
		return fd;
	shut(fd);
	return -1;
}

/* use_table maps a table in the place of the last one. Without a file, mapd does not hear of the heap. */
static void use_table(int fd) {
	if (sys_mmap(table, sizeof *table, PROT_READ | PROT_WRITE, MAP_FIXED | (fd < 0 ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED), fd, 0) != table)
		abort();
	madvise(table, sizeof *table, MADV_DONTDUMP);
	table->pid = (uint64_t)getpid();
	table->used = heap_used;
}

static void announce(int fd) {
	use_table(fd);
	int socket = door_dial(SOCK_NONBLOCK);
	door_send(socket, &(struct call){.ask.op = HEAP, .give = &fd}); /* a program never waits for mapd to start */
	shut(socket);
}

void pager_announce(void) {
	int fd = new_table();
	announce(fd);
	shut(fd);
}

static int connect_line(void) {
	if (line < 0)
		line = door_begin(&(struct call){.ask.op = HEAP, .give = &table_fd});
	return line;
}

static int ask(struct call *c) {
	while (connect_line() >= 0) {
		if (door_ask(line, c) == 0)
			return 0;
		shut(line);
		line = -1;
		if (errno != EPIPE)
			break;
	}
	return -1;
}

/* complain reaches the program's standard error, which this thread does not have. */
static void complain(const char *what) {
	int process = (int)syscall(SYS_pidfd_open, getpid(), 0), fd = (int)syscall(SYS_pidfd_getfd, process, STDERR_FILENO, 0);
	if (fd < 0)
		fd = open("/proc/self/fd/2", O_WRONLY | O_APPEND | O_NOCTTY);
	say(fd, "%s: %s", what, failure());
	shut(fd);
	shut(process);
}

static void wake(uint32_t i) { ioctl(uffd, UFFDIO_WAKE, &(struct uffdio_range){(uintptr_t)chunk_at(i), CHUNK}); }

/* fill gives a chunk the pages that it lacks. Those that it has are newer. */
static void fill(uint32_t i, const char *bytes) {
	struct uffdio_copy all = {.dst = (uintptr_t)chunk_at(i), .src = (uintptr_t)bytes, .len = CHUNK};
	if (ioctl(uffd, UFFDIO_COPY, &all) == 0)
		return;
	for (size_t at = 0; at < CHUNK; at += PAGE)
		while (ioctl(uffd, UFFDIO_COPY, &(struct uffdio_copy){.dst = all.dst + at, .src = all.src + at, .len = PAGE}) && (errno == ENOMEM || errno == EAGAIN))
			usleep(1000);
	wake(i);
}

static void set_lives(uint32_t i, uint8_t lives) {
	here += (uint32_t)((lives > 0) - (chunks[i].lives > 0));
	chunks[i].lives = lives;
	table->used = here + table->away;
}

static void unslot(uint32_t i) {
	if (table->away && atomic_exchange(&table->slots[i], 0))
		table->away--;
}

static int bring(uint32_t i) {
	bool away = table->slots[i] != 0;
	if (away && ask(&(struct call){.ask = {FETCH, 0, {i}}, .into = buffer, .room = CHUNK}))
		return -1;
	fill(i, away ? buffer : zeros);
	unslot(i);
	set_lives(i, away && gone - chunks[i].went < here / 2 ? HOT_LIVES : LIVES);
	return 0;
}

static void lose(uint64_t address) {
	char what[80];
	sprintf(what, "pages of this program's heap at %#lx are lost", (unsigned long)address);
	complain(what);
	ioctl(uffd, IOCTL_POISON, (uint64_t[]){address, PAGE, 0, 0});
	wake(chunk_of((void *)address));
}

/* send_away takes a chunk's pages out of the heap in one step, so no store is missed. Locked pages stay: MADV_COLD refuses them. */
static bool send_away(uint32_t i) {
	if (madvise(chunk_at(i), CHUNK, MADV_COLD) ||
	    syscall(SYS_mremap, chunk_at(i), CHUNK, CHUNK, MREMAP_MAYMOVE | MREMAP_FIXED | MREMAP_DONTUNMAP, aside) != (long)aside)
		return false;
	mprotect(aside, CHUNK, PROT_READ); /* it may be a guard of the program's */
	if (memcmp(aside, zeros, CHUNK) != 0) {
		table->top = heap_top;
		table->away++; /* first, for mapd looks only at tables that have some */
		if (ask(&(struct call){.ask = {STASH, CHUNK, {i}}, .data = aside})) {
			fill(i, aside);
			table->slots[i] = 0;
			table->away--;
			rest_until = time(NULL) + 1;
			return false;
		}
	}
	chunks[i].went = ++gone;
	set_lives(i, 0);
	return true;
}

static uint64_t limit(void) {
	uint64_t keep = options.keep ? options.keep / CHUNK : UINT64_MAX, wish = table->wish;
	if (wish == ALL_BACK || (wish && wish < keep))
		keep = wish;
	return keep < LEAST_KEPT ? LEAST_KEPT : keep;
}

/* shed sends the next cold chunk away if there are too many, and says whether it has. */
static bool shed(void) {
	if (!paging || forking || here <= limit() || time(NULL) < rest_until)
		return false;
	for (uint64_t steps = (uint64_t)HOT_LIVES * heap_top; steps > 0 && connect_line() >= 0; steps--) {
		if (++hand >= heap_top)
			hand = 0;
		if (chunks[hand].lives > 1)
			chunks[hand].lives--;
		else if (chunks[hand].lives == 1 && send_away(hand))
			return true;
		else if (chunks[hand].lives == 1 && time(NULL) < rest_until)
			return false;
	}
	rest_until = time(NULL) + 1;
	return false;
}

/* begin_paging has faults of the heap come here. A child that no fork handler has prepared must not read zeros, so it gets no heap. */
static int begin_paging(void) {
	struct uffdio_register all = {.range = {(uintptr_t)HEAP_BASE, CHUNKS * CHUNK}, .mode = UFFDIO_REGISTER_MODE_MISSING};
	if (table_fd < 0 || aside == MAP_FAILED)
		return fail(ENOMEM, "cannot create the heap's page table; check ulimit -f and ulimit -n");
	if (uffd < 0 && (uffd = new_uffd(FEATURE_POISON)) < 0)
		return -1;
	if (madvise(HEAP_BASE, CHUNKS * CHUNK, MADV_DONTFORK) || ioctl(uffd, UFFDIO_REGISTER, &all))
		return fail(errno, "cannot register the heap with userfaultfd: %s", strerrordesc_np(errno));
	madvise(HEAP_BASE, CHUNKS * CHUNK, MADV_NOHUGEPAGE);
	paging = true;
	here = 0;
	for (uint32_t i = 1; i < heap_top; i++)
		here += chunks[i].lives = table->slots[i] == 0;
	return 0;
}

static void end_paging(void) {
	for (uint32_t i = 1; i < heap_top; i++)
		if (table->slots[i] && bring(i))
			return;
	ioctl(uffd, UFFDIO_UNREGISTER, &(struct uffdio_range){(uintptr_t)HEAP_BASE, CHUNKS * CHUNK});
	madvise(HEAP_BASE, CHUNKS * CHUNK, MADV_DOFORK);
	paging = false;
}

/* follow begins or ends paging as the limit asks. */
static void follow(void) {
	static bool hopeless;
	if (forking || hopeless)
		return;
	if (table->wish == ALL_BACK)
		options.keep = 0; /* the cluster is ending, also for children */
	if (paging && table->wish == ALL_BACK)
		end_paging();
	if (paging || (!table->away && heap_used <= limit()) || begin_paging() == 0)
		return;
	hopeless = true;
	if (options.keep || table->away)
		complain(table->away ? "this child process cannot fetch its parent's heap" : "the whole heap stays on this machine");
	if (table->away)
		abort();
	madvise(HEAP_BASE, CHUNKS * CHUNK, MADV_DOFORK);
}

/* own_files leaves this thread with the two descriptors that it needs. */
static int own_files(int a, int b) {
	unsigned from = 0;
	int keep[] = {a < b ? a : b, a < b ? b : a};
	if (syscall(SYS_close_range, keep[1] + 1, ~0U, 2 /* CLOSE_RANGE_UNSHARE */))
		return -1;
	for (int i = 0; i < 2; from = (unsigned)keep[i++] + 1)
		if (keep[i] > (int)from)
			syscall(SYS_close_range, from, keep[i] - 1, 0);
	return 0;
}

static void *run(void *threads) {
	prctl(PR_SET_NAME, "dmalloc-pager");
	uffd = line = -1;
	if (own_files(door_anchor(), table_fd))
		table_fd = -1;
	else if (table_fd < 0)
		announce(table_fd = new_table());
	aside = sys_mmap(NULL, CHUNK, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	follow(); /* start has the lock */
	if (threads) /* libc ends a program with its last thread, and must not count this one */
		--*(_Atomic unsigned *)threads;
	sem_post(&ready);
	for (bool busy = true;;) {
		struct uffd_msg fault;
		bool faulted = poll(&(struct pollfd){uffd, POLLIN, 0}, 1, busy ? 0 : LOOK_MS) > 0 && read(uffd, &fault, sizeof fault) > 0;
		pthread_mutex_lock(&lock);
		if (faulted && bring(chunk_of((void *)fault.arg.pagefault.address)))
			lose(fault.arg.pagefault.address);
		follow();
		busy = shed() && shed();
		pthread_mutex_unlock(&lock);
	}
	return NULL;
}

static bool start(void) {
	static void *threads;
	if (!threads)
		threads = dlvsym(RTLD_DEFAULT, "__nptl_nthreads", "GLIBC_PRIVATE");
	int error = errno, cancel;
	sigset_t before;
	pthread_t thread;
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
	enter(&before);
	sem_init(&ready, 0, 0);
	bool runs = pthread_create(&thread, NULL, run, threads) == 0;
	while (runs && sem_wait(&ready)) {
	}
	leave(&before);
	pthread_setcancelstate(cancel, NULL);
	errno = error;
	return runs;
}

void pager_consider(void) {
	if (!begun && (heap_used > PAGED_FROM || heap_used > limit()) && !atomic_exchange(&begun, true) && !start() && options.keep)
		say(STDERR_FILENO, "the whole heap stays on this machine: the program cannot start a thread");
}

bool pager_discard(uint32_t first, uint32_t length) {
	int error = errno;
	sigset_t before;
	enter(&before);
	bool done = madvise(chunk_at(first), length * CHUNK, MADV_DONTNEED) == 0;
	for (uint32_t i = first; done && paging && i < first + length; i++) {
		unslot(i);
		set_lives(i, 0);
	}
	leave(&before);
	errno = error;
	return done;
}

/* During a fork chunks come, but none goes. So a copy of the table names all that the child lacks, and mapd keeps those for it. */
void pager_before_fork(void) {
	sigset_t before;
	enter(&before);
	forking = true;
	size_t size = PAGE + heap_top * sizeof *table->slots;
	if (table->away && syscall(SYS_write, childs_table = new_table(), table, size) == (long)size)
		door_call(&(struct call){.ask.op = HEAP, .give = &childs_table}); /* without mapd the child finds them lost, as the parent does */
	else if (table->away)
		childs_table = -2;
	if (paging)
		madvise(HEAP_BASE, CHUNKS * CHUNK, MADV_DOFORK);
	leave(&before);
}

void pager_in_parent(void) {
	sigset_t before;
	enter(&before);
	if (paging)
		madvise(HEAP_BASE, CHUNKS * CHUNK, MADV_DONTFORK);
	shut(childs_table);
	childs_table = -1;
	forking = false;
	leave(&before);
}

void pager_in_child(void) {
	int fd = table_fd = childs_table;
	childs_table = -1;
	pthread_mutex_init(&lock, NULL);
	paging = forking = false;
	begun = fd != -1;
	if (!begun) {
		pager_announce();
		return;
	}
	use_table(fd);
	if (fd < 0 || !start()) {
		say(STDERR_FILENO, "this child process cannot fetch its parent's heap: it needs one more thread and three more file descriptors");
		abort();
	}
	shut(fd);
}
