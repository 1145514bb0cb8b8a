/* Ordinary uses of threads, which know nothing about dmalloc. Without an argument, it runs every check and prints its name. With one,
 * a thread does what the argument names, which ends the program. With `stack MIB`, the main thread uses that much stack. */
#define _GNU_SOURCE
#include <assert.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fenv.h>
#include <malloc.h>
#include <poll.h>
#include <pthread.h>
#include <pwd.h>
#include <sched.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define PAGE 4096L
#define READ_WRITE (PROT_READ | PROT_WRITE)

/* Threads go to the ranks in turn, so this many reach every rank. */
enum { THREADS = 4, ROUNDS = 25 };

typedef void *body(void *);

static pthread_t start(body *f, void *argument) {
	pthread_t t;
	assert(pthread_create(&t, NULL, f, argument) == 0);
	return t;
}

static void *join(pthread_t t) {
	void *result;
	assert(pthread_join(t, &result) == 0);
	return result;
}

static void together(body *f, void *argument) {
	pthread_t all[THREADS];
	for (int i = 0; i < THREADS; i++)
		all[i] = start(f, argument);
	for (int i = 0; i < THREADS; i++)
		join(all[i]);
}

static struct timespec after(clockid_t clock, long milliseconds) {
	struct timespec t;
	assert(clock_gettime(clock, &t) == 0);
	t.tv_nsec += milliseconds * 1000000;
	return (struct timespec){t.tv_sec + t.tv_nsec / 1000000000, t.tv_nsec % 1000000000};
}

static long nanoseconds(struct timespec t) { return t.tv_sec * 1000000000 + t.tv_nsec; }

/* Synchronization. */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
static pthread_rwlock_t rwlock = PTHREAD_RWLOCK_INITIALIZER;
static pthread_barrier_t barrier;
static sem_t semaphore;
static long counts[4], turn, initializations;
static atomic_long tickets;

static void initialize(void) { initializations++; }

static void *count(void *on_stack) {
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	pthread_once(&once, initialize);
	for (long round = 1; round <= ROUNDS; round++) {
		long ticket = tickets++;
		pthread_mutex_lock(&mutex);
		while (turn != ticket)
			pthread_cond_wait(&condition, &mutex);
		turn++, ++*(long *)on_stack;
		pthread_cond_broadcast(&condition);
		pthread_mutex_unlock(&mutex);
		pthread_rwlock_wrlock(&rwlock), counts[0]++, pthread_rwlock_unlock(&rwlock);
		sem_wait(&semaphore), counts[1]++, sem_post(&semaphore);
		pthread_barrier_wait(&barrier);
		assert(counts[0] == round * THREADS && counts[1] == round * THREADS);
		pthread_barrier_wait(&barrier);
	}
	return NULL;
}

static void locks(void) {
	long on_stack = 0;
	pthread_barrier_init(&barrier, NULL, THREADS);
	sem_init(&semaphore, 0, 1);
	together(count, &on_stack);
	assert(on_stack == THREADS * ROUNDS && initializations == 1);
}

static void *time_out(void *earlier) {
	struct timespec end = after(CLOCK_MONOTONIC, 5);
	long elapsed = nanoseconds(end) - nanoseconds(*(struct timespec *)earlier);
	assert(elapsed > 0 && elapsed < 3600 * 1000000000L);
	assert(pthread_mutex_clocklock(&mutex, CLOCK_MONOTONIC, &end) == ETIMEDOUT && nanoseconds(after(CLOCK_MONOTONIC, 0)) >= nanoseconds(end));
	end = after(CLOCK_MONOTONIC, 5);
	assert(clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == 0 && nanoseconds(after(CLOCK_MONOTONIC, 0)) >= nanoseconds(end));
	assert(pthread_mutex_unlock(&(pthread_mutex_t)PTHREAD_ERRORCHECK_MUTEX_INITIALIZER_NP) == EPERM);
	while (nanoseconds(after(CLOCK_THREAD_CPUTIME_ID, 0)) < 10000000) {
	}
	clockid_t own, all;
	assert(pthread_getcpuclockid(pthread_self(), &own) == 0 && clock_getcpuclockid(getpid(), &all) == 0 && clock() >= CLOCKS_PER_SEC / 100);
	long used = nanoseconds(after(own, 0));
	assert(used >= 10000000 && nanoseconds(after(all, 0)) >= used && getrandom(&used, sizeof used, 0) == sizeof used);
	return NULL;
}

static void clocks(void) {
	struct timespec now = after(CLOCK_MONOTONIC, 0);
	clock_t before = clock();
	pthread_mutex_lock(&mutex);
	together(time_out, &now);
	pthread_mutex_unlock(&mutex);
	assert(clock() - before >= THREADS * CLOCKS_PER_SEC / 100);
}

/* The lives of threads. */

static __thread long local = 7;
static pthread_key_t key;
static void post(void *s) { sem_post(s); }

static void *descend(void *depth) {
	char name[16];
	assert(local++ == 7 && fegetround() == FE_UPWARD);
	if (depth == (void *)19)
		assert(pthread_setname_np(pthread_self(), "ancestor") == 0 && setpriority(PRIO_PROCESS, 0, 19) == 0);
	if (depth)
		assert(pthread_getname_np(pthread_self(), name, sizeof name) == 0 && strcmp(name, "ancestor") == 0 && getpriority(PRIO_PROCESS, 0) == 19);
	pthread_setspecific(key, &semaphore);
	if (depth)
		pthread_exit((char *)join(start(descend, (char *)depth - 1)) + 1);
	return NULL;
}

static void *block(void *pipe) {
	static sem_t never;
	char byte;
	pthread_cleanup_push(post, &semaphore);
	sem_post(&semaphore);
	assert(pipe ? read(*(int *)pipe, &byte, 1) < 0 : sem_wait(&never) < 0);
	pthread_cleanup_pop(0);
	return NULL;
}

static void lives(void) {
	int value, fds[2];
	sem_init(&semaphore, 0, 0);
	pthread_key_create(&key, post);
	fesetround(FE_UPWARD);
	assert(join(start(descend, (void *)19)) == (void *)19 && sem_getvalue(&semaphore, &value) == 0 && value == 20 && local == 7);
	sem_init(&semaphore, 0, 0);
	for (int i = 0; i < THREADS; i++)
		pthread_detach(start(descend, NULL)), sem_wait(&semaphore);
	fesetround(FE_TONEAREST);
	assert(pipe(fds) == 0);
	for (int i = 0; i < 2 * THREADS; i++) {
		pthread_t t = start(block, i < THREADS ? fds : NULL);
		assert(sem_wait(&semaphore) == 0 && pthread_cancel(t) == 0 && join(t) == PTHREAD_CANCELED && sem_trywait(&semaphore) == 0);
	}
}

/* State that the C library or the kernel keeps for a process. */

static FILE *stream;
static int sockets[2], pid;

static void *use_process(void *expected) {
	char text[64];
	struct rlimit limit;
	assert(getpid() == pid && syscall(SYS_getpid) == pid && rand() == *(int *)expected && umask(027) == 027);
	assert(strcmp(getcwd(text, sizeof text), "/") == 0 && strcmp(getenv("THREADS"), "set") == 0 && strcmp(strtok(NULL, ","), "b") == 0);
	assert(localtime(&(time_t){0})->tm_hour == 3 && getrlimit(RLIMIT_CORE, &limit) == 0 && limit.rlim_cur == 0);
	assert(open("/no/such/file", O_RDONLY) < 0 && errno == ENOENT && strcmp(getpwuid(0)->pw_name, "root") == 0);
	assert(fputs("abc", stream) >= 0 && fflush(stream) == 0);
	assert(poll(&(struct pollfd){sockets[1], POLLIN, 0}, 1, -1) == 1 && recv(sockets[1], text, sizeof text, 0) == 4);
	printf("a thread prints\n");
	return (void *)(intptr_t)open("/dev/zero", O_RDONLY);
}

static void process(void) {
	pid = getpid();
	assert((stream = tmpfile()) && socketpair(AF_UNIX, SOCK_STREAM, 0, sockets) == 0 && chdir("/") == 0);
	umask(027), setenv("THREADS", "set", 1), setenv("TZ", "XYZ-3", 1), setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
	for (int i = 1; i <= THREADS; i++) {
		char list[] = "a,b", byte;
		int expected = (srand(i), rand());
		srand(i), strtok(list, ",");
		pthread_t t = start(use_process, &expected);
		assert(send(sockets[0], "ping", 4, 0) == 4);
		int fd = (int)(intptr_t)join(t);
		assert(read(fd, &byte, 1) == 1 && close(fd) == 0 && lseek(fileno(stream), 0, SEEK_CUR) == 3 * i);
	}
}

static void *load(void *unused) { return (void)unused, dlopen("libresolv.so.2", RTLD_NOW); }
static void *call(void *function) { return (void *)(intptr_t)((unsigned (*)(const char *))function)("\1\2"); }

static void libraries(void) {
	for (int i = 0; i < THREADS; i++) {
		void *library = join(start(load, NULL));
		assert(library && join(start(call, dlsym(library, "ns_get16"))) == (void *)0x102 && dlclose(library) == 0);
	}
}

/* Memory. */

static void *allocate(void *previous) {
	char **blocks = previous;
	for (size_t i = 0, size = 1; size < 1 << 20; size *= 3, i++) {
		void *aligned;
		assert(!blocks[i] || blocks[i][size - 1] == 'x');
		free(blocks[i]);
		assert(posix_memalign(&aligned, 16 << i, size) == 0 && (uintptr_t)aligned % (16 << i) == 0 && malloc_usable_size(aligned) >= size);
		blocks[i] = realloc(memset(aligned, 'x', size), 2 * size);
		char *zeros = calloc(1, size);
		assert(!memchr(zeros, 'x', size));
		free(zeros);
	}
	volatile size_t impossible = SIZE_MAX / 2;
	assert(!malloc(impossible) && errno == ENOMEM);
	return NULL;
}

static void *remap(void *pages) {
	char *p = mremap(pages, 2 * PAGE, 40 * PAGE, MREMAP_MAYMOVE);
	assert(p[0] == 'a' && p[39 * PAGE] == 0 && madvise(p, PAGE, MADV_DONTNEED) == 0 && munmap(p + 2 * PAGE, 38 * PAGE) == 0);
	return p;
}

static void memory(void) {
	char *blocks[16] = {0}, *p = mmap(NULL, 2 * PAGE, READ_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	for (int i = 0; i < THREADS; i++) {
		join(start(allocate, blocks));
		p[0] = p[PAGE] = 'a';
		p = join(start(remap, p));
		assert(p[0] == 0 && p[PAGE] == 'a');
	}
	assert(memcmp((char *)mmap(NULL, 9, PROT_READ, MAP_PRIVATE, fileno(stream), 0) + 6, "abc", 3) == 0);
}

/* Signals. */

static __thread sigjmp_buf escape;
static __thread volatile sig_atomic_t caught;
static void note(int signal) { caught = signal; }
static void jump(int signal) { siglongjmp(escape, signal); }

static void *take_signals(void *read_only) {
	sigset_t set;
	int signal, fds[2];
	sigemptyset(&set), sigaddset(&set, SIGUSR1);
	assert(sigwait(&set, &signal) == 0 && signal == SIGUSR1);
	sigfillset(&set), sigdelset(&set, SIGUSR2);
	sem_post(&semaphore);
	assert(sigsuspend(&set) < 0 && caught == SIGUSR2);
	assert(pipe(fds) == 0 && close(fds[0]) == 0 && write(fds[1], "x", 1) < 0 && errno == EPIPE && caught == SIGPIPE);
	if (sigsetjmp(escape, 1) == 0)
		*(volatile char *)read_only = 1, abort();
	return NULL;
}

static void signals(void) {
	sigset_t set;
	void *read_only = mmap(NULL, PAGE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	sigemptyset(&set), sigaddset(&set, SIGUSR1), sigaddset(&set, SIGUSR2);
	pthread_sigmask(SIG_BLOCK, &set, NULL);
	signal(SIGPIPE, note), signal(SIGSEGV, jump);
	for (int i = 0; i < THREADS; i++) {
		assert(sysv_signal(SIGUSR2, note) == SIG_DFL); /* the signal resets it */
		pthread_t t = start(take_signals, read_only);
		assert((i % 2 ? kill(getpid(), SIGUSR1) : sigqueue(getpid(), SIGUSR1, (union sigval){0})) == 0);
		assert(sem_wait(&semaphore) == 0 && pthread_kill(t, SIGUSR2) == 0);
		join(t);
	}
	assert(!caught);
}

/* Signals that interrupt a blocking call. */

static atomic_int handled;
static atomic_bool wants_byte, finished;

static void count_signal(int signal) {
	(void)signal;
	handled++;
}

static void catch_with(int flags) {
	struct sigaction action = {.sa_handler = count_signal, .sa_flags = flags};
	assert(sigaction(SIGURG, &action, NULL) == 0);
}

static void *be_interrupted(void *pipe) {
	int fd = *(int *)pipe;
	char byte;
	catch_with(0);
	assert(read(fd, &byte, 1) < 0 && errno == EINTR);

	/* SA_RESTART restarts read, but not poll. */
	catch_with(SA_RESTART);
	assert(poll(NULL, 0, -1) < 0 && errno == EINTR);
	handled = 0;
	wants_byte = true;
	assert(read(fd, &byte, 1) == 1);

	/* These calls admit the signal only while they wait, and its handler runs before they return. */
	sigset_t blocked, none;
	sigemptyset(&none);
	sigemptyset(&blocked);
	sigaddset(&blocked, SIGURG);
	pthread_sigmask(SIG_BLOCK, &blocked, NULL);
	int epoll = epoll_create1(0);
	handled = 0;
	assert(ppoll(NULL, 0, NULL, &none) < 0 && errno == EINTR && handled > 0);
	handled = 0;
	assert(pselect(0, NULL, NULL, NULL, NULL, &none) < 0 && errno == EINTR && handled > 0);
	handled = 0;
	assert(epoll_pwait(epoll, &(struct epoll_event){0}, 1, -1, &none) < 0 && errno == EINTR && handled > 0);
	close(epoll);

	finished = true;
	return NULL;
}

static void interruptions(void) {
	int fds[2];
	assert(pipe(fds) == 0);
	for (int i = 0; i < THREADS; i++) {
		catch_with(0);
		finished = false;
		pthread_t t = start(be_interrupted, &fds[0]);
		while (!finished) {
			usleep(20 * 1000);
			pthread_kill(t, SIGURG);

			/* After a few signals, one has almost certainly come during the read. */
			if (wants_byte && handled >= 3) {
				wants_byte = false;
				assert(write(fds[1], "x", 1) == 1);
			}
		}
		join(t);
	}
}

/* Processors. Their number differs from the native one, so this is not among the checks. */

static void print_processors(void) {
	cpu_set_t set;
	assert(sched_getaffinity(0, sizeof set, &set) == 0);
	printf("%d %ld %ld %d\n", CPU_COUNT(&set), sysconf(_SC_NPROCESSORS_ONLN), sysconf(_SC_NPROCESSORS_CONF), get_nprocs());
}

/* Ends. */

/* use_stack touches so many MiB of stack. */
static char use_stack(int mib) {
	volatile char frame[1 << 20];
	frame[0] = 1;
	if (mib > 1)
		frame[0] = use_stack(mib - 1);
	return frame[0];
}

static void say_goodbye(void) { puts("goodbye"); }

static void *echo(void *unused) {
	for (char line[64]; fgets(line, sizeof line, stdin); fflush(stdout))
		printf("%s", line);
	return unused;
}

static void *end(void *how) {
	pthread_mutexattr_t attributes;
	pthread_mutexattr_init(&attributes);
#define WHEN(name) if (strcmp(how, name) == 0)
	WHEN("exit") atexit(say_goodbye), exit(7);
	WHEN("abort") abort();
	WHEN("crash") *(volatile char *)(uintptr_t)turn = 0;
	WHEN("echo") echo(NULL);
	WHEN("processors") print_processors();
	WHEN("fork") fork();
	WHEN("system") assert(system("true") == 0);
	WHEN("exec") execl("/bin/true", "true", NULL);
	WHEN("shmget") syscall(SYS_shmget, IPC_PRIVATE, 0, 0);
	WHEN("timer") timer_create(CLOCK_MONOTONIC, NULL, &(timer_t){0});
	WHEN("profile") setitimer(ITIMER_PROF, &(struct itimerval){.it_value.tv_sec = 100}, NULL);
	WHEN("limit") setrlimit(RLIMIT_CPU, &(struct rlimit){100, 100});
	WHEN("own thread") open("/proc/thread-self/stat", O_RDONLY);
	WHEN("bad free") free(how);
	WHEN("sbrk") sbrk(PAGE);
	WHEN("shared file") mmap(NULL, PAGE, READ_WRITE, MAP_SHARED, fileno(tmpfile()), 0);
	WHEN("fixed") mmap((void *)0x10000000, PAGE, READ_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	WHEN("too much") *(volatile char *)malloc(8L << 30) = 1;
	WHEN("robust") pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST), pthread_mutex_init(&mutex, &attributes), pthread_mutex_lock(&mutex);
	WHEN("inherit") pthread_mutexattr_setprotocol(&attributes, PTHREAD_PRIO_INHERIT), pthread_mutex_init(&mutex, &attributes);
	WHEN("inline") {
		long number = SYS_fork;
		__asm__ volatile("syscall" : "+a"(number) : : "rcx", "r11", "memory");
	}
	return NULL;
}

static void *outlive(void *first) { return join(*(pthread_t *)first), puts("done"), NULL; }

int main(int argc, char **argv) {
	static pthread_t first;
	if (argc > 2) { /* stack MIB */
		use_stack(atoi(argv[2]));
		puts("done");
		return 0;
	}
	if (argc > 1)
		return join(start(end, argv[1])), puts("done"), 0;
#define CHECK(name) name(), puts(#name)
	CHECK(locks), CHECK(clocks), CHECK(lives), CHECK(process), CHECK(libraries), CHECK(memory), CHECK(signals);
	CHECK(interruptions);
	first = pthread_self();
	start(outlive, &first);
	pthread_exit(NULL);
}
