/* Things that real programs do to their heap and their process. "habits NAME" runs one case, and prints "done" if all went as it
 * would without dmalloc. The cases that call page_out need --keep. */
#define _GNU_SOURCE
#include <assert.h>
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/io_uring.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <ucontext.h>
#include <unistd.h>
#include <wchar.h>

enum { PAGE = 4096, KiB = 1 << 10, MiB = 1 << 20, NOBODY = 65534, BLOCK = 256 * KiB };

static void *volatile escaped; /* keeps the compiler from removing allocations */

/* Every word of a block is different, so a page in the wrong place is noticed. */
static void mark(uint64_t *p, size_t size, uint64_t seed) {
	for (size_t i = 0; i < size / 8; i++)
		p[i] = seed * (i + 1);
}

static bool marked(const volatile uint64_t *p, size_t size, uint64_t seed) {
	for (size_t i = 0; i < size / 8; i++)
		if (p[i] != seed * (i + 1))
			return false;
	return true;
}

static void *block(size_t size, uint64_t seed) {
	mark(escaped = aligned_alloc(PAGE, size), size, seed);
	return escaped;
}

static size_t resident(const void *p, size_t size) {
	size_t n = 0;
	unsigned char flag;
	for (size_t at = 0; at < size; at += PAGE)
		n += mincore((char *)p + at, PAGE, &flag) == 0 && flag & 1;
	return n;
}

/* page_out writes to other memory until a block has left this machine. */
static void page_out(const void *p, size_t size) {
	uint64_t *other = block(4 * MiB, 1);
	for (uint64_t round = 2; resident(p, size) > 0; round++) {
		assert(round < 1000);
		mark(other, 4 * MiB, round);
	}
	free(other);
}

static void *paged_block(uint64_t seed) {
	void *p = block(BLOCK, seed);
	page_out(p, BLOCK);
	return p;
}

static void succeeds(pid_t child) {
	int status;
	assert(child > 0 && waitpid(child, &status, 0) == child && status == 0);
}

/* in_child checks a block, and that the child's own pages leave too. */
static int in_child(void *p) { _exit(!marked(p, BLOCK, 7) || !marked(paged_block(8), BLOCK, 8)); }

static void forks(void *p) {
	pid_t child = fork();
	if (child == 0)
		in_child(p);
	succeeds(child);
	assert(marked(p, BLOCK, 7));
}

static long status_of(const char *path, const char *field) {
	char line[256];
	long value = -1;
	FILE *f = fopen(path, "r");
	while (fgets(line, sizeof line, f))
		if (strncmp(line, field, strlen(field)) == 0)
			value = strtol(line + strlen(field), NULL, 0);
	fclose(f);
	return value;
}

static long status(const char *field) { return status_of("/proc/self/status", field); }

/* forbid installs a seccomp rule for a system call. Unless request is 0, it applies only if that is the second argument. */
static void forbid(unsigned call, unsigned request, unsigned verdict) {
	struct sock_filter rules[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ, call, request ? 0 : 2, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
		BPF_JUMP(BPF_JMP | BPF_JEQ, request, 0, 1),
		BPF_STMT(BPF_RET, verdict),
		BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
	};
	assert(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
	assert(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){sizeof rules / sizeof *rules, rules}) == 0);
}

static void fork_and_wait(void) {
	pid_t child = fork();
	if (child == 0)
		_exit(0);
	succeeds(child);
}

static void *read_lines(void *file) {
	for (;;) {
		size_t size = 8;
		char *line = malloc(size);
		rewind(file);
		assert(getline(&line, &size, file) > 0);
		free(line);
	}
}

static void *flush_all(void *unused) {
	while (fflush(NULL) == 0)
		usleep(50);
	return unused;
}

static void fork_beside_stdio(void) {
	pthread_t thread;
	FILE *file = tmpfile();
	fprintf(file, "%100000s", "");
	assert(pthread_create(&thread, NULL, read_lines, file) == 0 && pthread_create(&thread, NULL, flush_all, NULL) == 0);
	for (int i = 0; i < 100; i++)
		fork_and_wait();
}

static volatile int handled;

static void fork_on_alarm(int signal) {
	(void)signal;
	fork_and_wait();
	if (++handled < 100)
		setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = 300}, NULL);
}

static void fork_in_handler(void) {
	block(2 * MiB, 1);
	signal(SIGALRM, fork_on_alarm);
	for (raise(SIGALRM); handled < 100;)
		free(escaped = malloc(50 * KiB));
}

static void *idle(void *unused) { return unused; }

static void address_limit(void) {
	pthread_t thread;
	assert(setrlimit(RLIMIT_AS, &(struct rlimit){200 * MiB, 200 * MiB}) == 0);
	assert(marked(block(20 * MiB, 3), 20 * MiB, 3) && !malloc(200 * MiB) && errno == ENOMEM);
	assert(pthread_create(&thread, NULL, idle, NULL) == 0);
	fork_and_wait();
	assert(system("true") == 0);
}

static void lock_all(void) {
	assert(setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){8 * MiB, 8 * MiB}) == 0 && (getuid() != 0 || setuid(NOBODY) == 0));
	block(PAGE, 1);
	assert(mlockall(MCL_CURRENT) == 0);
}

static void sandbox(void) {
	forbid(SYS_socket, 0, SECCOMP_RET_KILL_PROCESS);
	fork_and_wait();
	syscall(SYS_close_range, 3, ~0U, 0);
	fork_and_wait();
}

static void paged_sandbox(void) {
	void *p = paged_block(7);
	forbid(SYS_socket, 0, SECCOMP_RET_KILL_PROCESS);
	forks(p);
}

static void no_thread(void) {
	block(80 * MiB, 1);
	assert(status("Threads:") == 1);
}

/* The loader must search this program's RUNPATH, although the library intercepts dlopen. */
static void plugin(void) { assert(dlopen("plugin.so", RTLD_NOW)); }
static void deep_plugin(void) { assert(dlopen("plugin.so", RTLD_NOW | RTLD_DEEPBIND)); }

/* A registered buffer stays in place while the kernel may write to it, and leaves once it is released. */
static void pinned(void) {
	void *p = block(BLOCK, 5);
	int ring = (int)syscall(SYS_io_uring_setup, 1, &(struct io_uring_params){0});
	assert(ring >= 0 && syscall(SYS_io_uring_register, ring, IORING_REGISTER_BUFFERS, &(struct iovec){p, BLOCK}, 1) == 0);
	for (int i = 0; i < 4; i++)
		block(2 * MiB, 1);
	assert(resident(p, BLOCK) == BLOCK / PAGE);
	assert(syscall(SYS_io_uring_register, ring, IORING_UNREGISTER_BUFFERS, NULL, 0) == 0);
	page_out(p, BLOCK);
	assert(marked(p, BLOCK, 5));
}

static void protected(void) {
	char *p = block(BLOCK, 7);
	assert(mlock(p, PAGE) == 0 && mprotect(p + 2 * PAGE, PAGE, PROT_NONE) == 0);
	page_out(p + 3 * PAGE, BLOCK - 3 * PAGE);
	assert(resident(p, PAGE) == 1);
	assert(mprotect(p + 8 * PAGE, PAGE, PROT_READ) == 0 && mprotect(p + 2 * PAGE, PAGE, PROT_READ) == 0);
	forks(p);
}

static void pinned_while_paging(void) {
	paged_block(1);
	pinned();
}

static void without_move(void) {
	forbid(SYS_ioctl, 0xc028aa05 /* UFFDIO_MOVE */, SECCOMP_RET_ERRNO | EINVAL);
	assert(setuid(NOBODY) == 0); /* newer kernels do not count the pinned pages of root */
	pinned(); /* first, because older kernels protect only what was registered before pages began to leave */
	protected();
}

static void discard(void) {
	for (int away = 0; away < 2; away++) {
		uint64_t *p = paged_block(7);
		assert(away || marked(p, BLOCK, 7));
		assert(madvise(p, BLOCK, MADV_DONTNEED) == 0);
		page_out(p, BLOCK);
		assert(marked(p, BLOCK, 0));
	}
}

static void remap(void) {
	void *p = paged_block(7);
	assert(mmap(p, BLOCK, PROT_READ | PROT_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == p && marked(p, BLOCK, 0));
	p = block(BLOCK, 7);
	assert(mmap(p, BLOCK, PROT_READ | PROT_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == p);
	mark(p, BLOCK, 9);
	paged_block(1);
	assert(marked(p, BLOCK, 9));
	assert(mmap(p, PAGE, PROT_READ, MAP_FIXED | MAP_PRIVATE, open("/proc/self/exe", O_RDONLY), 0) == p);
	forks(paged_block(7));
}

static void *die_with_lock(void *mutex) {
	assert(pthread_mutex_lock(mutex) == 0);
	for (int i = 0; i < 4; i++)
		paged_block(1);
	return NULL;
}

static void robust_mutex(void) {
	pthread_t thread;
	pthread_mutexattr_t robust;
	pthread_attr_t own_stack;
	pthread_mutex_t *mutex = block(BLOCK, 1);
	assert(pthread_mutexattr_init(&robust) == 0 && pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST) == 0 && pthread_mutex_init(mutex, &robust) == 0);
	assert(pthread_attr_init(&own_stack) == 0 && pthread_attr_setstack(&own_stack, malloc(BLOCK), BLOCK) == 0);
	int status;
	pid_t child = fork();
	assert(munlockall() == 0 && pthread_create(&thread, &own_stack, die_with_lock, mutex) == 0 && pthread_join(thread, NULL) == 0);
	assert(pthread_mutex_trylock(mutex) == EOWNERDEAD);
	if (child == 0)
		_exit(0);
	assert(wait(&status) == child && status == 0);
}

static void on_own_stack(void) {
	void *blocks[16] = {0};
	for (int i = 0; i < 400; i++) {
		free(blocks[i % 16]);
		blocks[i % 16] = block((size_t)BLOCK * (1 + i % 3), 7);
	}
	forks(blocks[0]);
}

static void coroutine(void) {
	static ucontext_t caller, callee;
	getcontext(&callee);
	callee.uc_stack = (stack_t){.ss_sp = malloc(BLOCK), .ss_size = BLOCK};
	callee.uc_link = &caller;
	makecontext(&callee, on_own_stack, 0);
	swapcontext(&caller, &callee);
}

static void other_forks(void) {
	char *stack = block(BLOCK, 1), *p = paged_block(7);
	succeeds(clone(in_child, stack + BLOCK, SIGCHLD, p));
	pid_t child = _Fork();
	if (child == 0)
		in_child(p);
	succeeds(child);
}

static void become_daemon(void) {
	closefrom(3);
	for (int fd = 3; fd < 1024; fd++)
		close(fd);
	assert(mkdir("jail", 0755) == 0 && chroot("jail") == 0 && chdir("/") == 0);
	assert(setgroups(0, NULL) == 0 && setgid(NOBODY) == 0 && setuid(NOBODY) == 0);
}

static void daemon_then_grow(void) {
	become_daemon();
	forks(paged_block(7));
}

static void grow_then_daemon(void) {
	void *p = paged_block(7);
	become_daemon();
	forks(p);
}

/* Without its descriptors, the library can only bring the heap back. */
static void raw_close(void) {
	void *p = paged_block(7);
	syscall(SYS_close_range, 3, ~0U, 0);
	assert(setuid(NOBODY) == 0 && status("Threads:") == 1);
	assert(marked(p, BLOCK, 7));
}

/* This is the order of setpriv. No thread may keep a privilege. */
static void drop_root(void) {
	void *p = paged_block(7);
	struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
	struct __user_cap_data_struct sets[2];
	int capset(void *, void *);
	assert(prctl(PR_SET_KEEPCAPS, 1) == 0 && setresuid(NOBODY, NOBODY, NOBODY) == 0 && syscall(SYS_capget, &header, sets) == 0);
	sets[0].effective = sets[0].permitted;
	assert(capset(&header, sets) == 0 && setresgid(NOBODY, NOBODY, NOBODY) == 0);
	assert(capset(&header, memset(sets, 0, sizeof sets)) == 0 && status("Threads:") == 2);
	DIR *threads = opendir("/proc/self/task");
	for (struct dirent *e; (e = readdir(threads));) {
		char path[300];
		sprintf(path, "/proc/self/task/%s/status", e->d_name);
		assert(*e->d_name == '.' || (status_of(path, "Uid:") == NOBODY && status_of(path, "Gid:") == NOBODY && status_of(path, "CapPrm:") == 0));
	}
	forks(p);
}

static void user_namespace(void) {
	void *p = paged_block(7);
	assert(unshare(CLONE_NEWUSER) == 0);
	assert(marked(paged_block(8), BLOCK, 8));
	forks(p);
}

static void strings(void) {
	char *line = NULL, *printed;
	size_t size;
	assert(getline(&line, &size, fmemopen("ab\nc", 4, "r")) == 3 && asprintf(&printed, "a%c\n", 'b') == 3);
	char *all[] = {line, printed, strdup(printed), strndup("ab\nc", size - size + 3)};
	for (size_t i = 0; i < sizeof all / sizeof *all; i++)
		assert((uintptr_t)all[i] >> 40 == 0x54 && strcmp(all[i], "ab\n") == 0);
	wchar_t *wide = wcsdup(L"ab");
	assert((uintptr_t)wide >> 40 == 0x54 && wcscmp(wide, L"ab") == 0);
}

static void *scribble(void *seed) {
	enum { SIZE = 12 * MiB };
	uint64_t *p = aligned_alloc(PAGE, SIZE);
	unsigned dice = (unsigned)(uintptr_t)seed;
	mark(p, SIZE, (uintptr_t)seed);
	for (int i = 0; i < 1000; i++) {
		size_t word = rand_r(&dice) % (SIZE / 8);
		assert(p[word] == (uintptr_t)seed * (word + 1));
	}
	assert(marked(p, SIZE, (uintptr_t)seed));
	return NULL;
}

/* Eight threads use 96 MiB. With --keep 8MiB, the process never has more than that in addition to what it had before. */
static void threads(void) {
	pthread_t all[8];
	for (uintptr_t i = 0; i < 8; i++)
		assert(pthread_create(all + i, NULL, scribble, (void *)(i + 1)) == 0);
	for (int i = 0; i < 8; i++)
		pthread_join(all[i], NULL);
}

static _Atomic bool aged;

/* age does to a block what memory reclaim does: it clears the accessed bits, which the next reads set again. */
static void *age(void *p) {
	while (!aged) {
		madvise(p, BLOCK, MADV_COLD);
		for (size_t at = 0; at < BLOCK; at += PAGE)
			assert(((volatile uint64_t *)p)[at / 8] == 7 * (at / 8 + 1));
	}
	return NULL;
}

/* The kernel repeats a move whose page table entry changes meanwhile, and may then report an error although the page has moved. */
static void aging(void) {
	pthread_t thread;
	uint64_t *other = block(4 * MiB, 1);
	assert(pthread_create(&thread, NULL, age, block(BLOCK, 7)) == 0);
	for (uint64_t round = 2; round < 60; round++)
		mark(other, 4 * MiB, round);
	aged = true;
	pthread_join(thread, NULL);
}

static void bounded(void) {
	long before = status("VmRSS:");
	threads();
	assert(status("VmHWM:") - before < (8 + 2) * KiB); /* 2 MiB for stacks, code, and the entries of 96 MiB */
}

/* It fills 256 MiB at once, and calls malloc no more. */
static void surge(void) { assert(marked(block(256 * MiB, 3), 256 * MiB, 3)); }

static void pause_for_input(void) {
	puts("ready");
	fflush(stdout);
	assert(getchar() != EOF);
}

static void reread(void) {
	void *p = block(16 * MiB, 3);
	assert(marked(p, 16 * MiB, 3));
	pause_for_input();
	for (int i = 0; i < 4; i++)
		assert(marked(p, 16 * MiB, 3));
	pause_for_input();
}

static void wait_while_away(void) {
	void *p = paged_block(7);
	pause_for_input();
	assert(marked(p, BLOCK, 7));
}

static void scan_until_input(void) {
	void *p = block(16 * MiB, 3);
	puts("ready");
	fflush(stdout);
	for (fcntl(STDIN_FILENO, F_SETFL, O_NONBLOCK); read(STDIN_FILENO, &(char){0}, 1) < 0;)
		assert(marked(p, 16 * MiB, 3));
	assert(marked(p, 16 * MiB, 3));
}

/* It is paging, but has only zeros, which are stored nowhere. */
static void wait_while_here(void) {
	void *p = block(4 * MiB, 0);
	pause_for_input();
	assert(marked(p, 4 * MiB, 0) && marked(block(4 * MiB, 3), 4 * MiB, 3));
	fork_and_wait();
}

#define CASE(name) {#name, name}

int main(int count, char **words) {
	static const struct { const char *name; void (*run)(void); } cases[] = {
		CASE(fork_beside_stdio), CASE(fork_in_handler), CASE(address_limit), CASE(lock_all), CASE(sandbox), CASE(paged_sandbox),
		CASE(no_thread), CASE(plugin), CASE(deep_plugin), CASE(pinned_while_paging), CASE(protected), CASE(without_move), CASE(discard), CASE(remap),
		CASE(robust_mutex), CASE(scan_until_input), CASE(coroutine), CASE(other_forks), CASE(daemon_then_grow), CASE(grow_then_daemon), CASE(raw_close), CASE(drop_root),
		CASE(user_namespace), CASE(strings), CASE(threads), CASE(aging), CASE(bounded), CASE(surge), CASE(reread), CASE(wait_while_away), CASE(wait_while_here),
	};
	for (size_t i = 0; count == 2 && i < sizeof cases / sizeof *cases; i++)
		if (strcmp(words[1], cases[i].name) == 0) {
			cases[i].run();
			_exit(write(STDOUT_FILENO, "done\n", 5) != 5);
		}
	return 2;
}
