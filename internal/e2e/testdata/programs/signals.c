/* Signals and stacks, in a program that knows nothing about dmalloc. It runs every check and prints its name. With the argument
 * `outside`, a thread prints each SIGUSR1 that another process sends, until SIGTERM. No check depends on how long anything takes. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fenv.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#define AUTODISARM ((int)(1U << 31))

enum { HELPERS = 3, ROUNDS = 5, STACK = 256 << 10 };

typedef void *body(void *);

/* Threads. */

static pthread_t start(body *f, void *argument) {
	pthread_t thread;
	assert(pthread_create(&thread, NULL, f, argument) == 0);
	return thread;
}

static void *join(pthread_t thread) {
	void *result;
	assert(pthread_join(thread, &result) == 0);
	return result;
}

static sigset_t only(int signal) {
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, signal);
	return set;
}

static void change_mask(int how, int signal) {
	sigset_t set = only(signal);
	assert(pthread_sigmask(how, &set, NULL) == 0);
}

static bool is_blocked(int signal) {
	sigset_t set;
	assert(pthread_sigmask(SIG_BLOCK, NULL, &set) == 0);
	return sigismember(&set, signal);
}

static void handle(int signal, void (*handler)(int, siginfo_t *, void *), int flags) {
	struct sigaction action = {.sa_sigaction = handler, .sa_flags = SA_SIGINFO | flags};
	assert(sigaction(signal, &action, NULL) == 0);
}

#define HANDLER(name) \
	static void name(__attribute__((unused)) int signal, __attribute__((unused)) siginfo_t *info, __attribute__((unused)) void *context)

/* A helper is a thread that runs one function at a time. Three ranks that share their processors get one each. */
static struct helper {
	pthread_t thread;
	sem_t begin;
	atomic_bool busy;
	void (*function)(void);
} helpers[HELPERS];

static void *help(void *argument) {
	struct helper *helper = argument;
	for (;;) {
		while (sem_wait(&helper->begin) != 0) {
		}
		helper->function();
		helper->busy = false;
	}
	return NULL;
}

static void start_helpers(void) {
	for (int i = 0; i < HELPERS; i++) {
		sem_init(&helpers[i].begin, 0, 0);
		helpers[i].thread = start(help, &helpers[i]);
	}
}

static void begin(struct helper *helper, void (*function)(void)) {
	helper->function = function;
	helper->busy = true;
	sem_post(&helper->begin);
}

static atomic_bool in_slow_handler; /* more signals would keep the thread from making progress */

/* finish waits for a helper. If signal is not 0, it keeps sending it to the helper. */
static void finish(struct helper *helper, int signal) {
	while (helper->busy) {
		if (signal && !in_slow_handler) {
			pthread_kill(helper->thread, signal);
		}
		usleep(10 * 1000);
	}
}

static void everywhere(void (*function)(void), int signal) {
	for (int i = 0; i < HELPERS; i++) {
		begin(&helpers[i], function);
		finish(&helpers[i], signal);
	}
}

/* A system call uses none of the caller's stack. */

static void make_calls(void) {
	struct timespec time = {.tv_nsec = 1};
	uint32_t word = 0;
	nanosleep(&time, NULL);
	syscall(SYS_futex, &word, 0, 0, &time);
	getppid();
	clock_gettime(CLOCK_MONOTONIC, &time);
	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
	munmap(mmap(NULL, 4096, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), 4096);
}

static void run_coroutine(void) {
	enum { BELOW = 32 << 10, SMALL = 512 };
	char *memory = malloc(BELOW + SMALL);
	memset(memory, 'x', BELOW);

	ucontext_t caller, coroutine;
	getcontext(&coroutine);
	coroutine.uc_stack = (stack_t){.ss_sp = memory + BELOW, .ss_size = SMALL};
	coroutine.uc_link = &caller;
	makecontext(&coroutine, make_calls, 0);
	swapcontext(&caller, &coroutine);

	for (int i = 0; i < BELOW; i++) {
		assert(memory[i] == 'x');
	}
	free(memory);
}

static void *exit_thread(void *result) {
	pthread_exit(result);
}

static void small_stacks(void) {
	pthread_attr_t attributes;
	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, PTHREAD_STACK_MIN);
	for (int i = 0; i < ROUNDS; i++) {
		pthread_t thread;
		assert(pthread_create(&thread, &attributes, exit_thread, helpers) == 0);
		assert(join(thread) == helpers);
	}

	run_coroutine();
	everywhere(run_coroutine, 0);
}

/* The program's alternate stack. */

static __thread char *volatile handler_frame;
static __thread stack_t seen;
static __thread sigjmp_buf escape;

HANDLER(look_at_stack) {
	handler_frame = __builtin_frame_address(0);
	assert(sigaltstack(NULL, &seen) == 0);
	if (seen.ss_flags & SS_ONSTACK) {
		assert(sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL) < 0 && errno == EPERM);
		assert(((ucontext_t *)context)->uc_stack.ss_sp == seen.ss_sp);
	}
}

HANDLER(raise_another) {
	raise(SIGUSR1);
	assert(handler_frame < (char *)__builtin_frame_address(0));
}

HANDLER(jump_out) {
	siglongjmp(escape, 1);
}

static bool handled_below(const char *top) {
	return (uintptr_t)(top - handler_frame) < STACK;
}

static char overflow(volatile int depth) {
	volatile char frame[1024];
	frame[0] = depth ? overflow(depth + 1) : 0;
	return frame[0];
}

static void *overflow_stack(void *memory) {
	assert(sigaltstack(NULL, &seen) == 0 && seen.ss_flags == SS_DISABLE);
	assert(sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = STACK}, NULL) == 0);
	if (sigsetjmp(escape, 1) == 0) {
		overflow(1);
	}
	return NULL;
}

static void use_alternate_stack(void) {
	char *memory = malloc(STACK);
	char *here = __builtin_frame_address(0);
	change_mask(SIG_UNBLOCK, SIGUSR1);
	change_mask(SIG_UNBLOCK, SIGUSR2);

	handle(SIGUSR1, look_at_stack, SA_ONSTACK);
	raise(SIGUSR1);
	assert(handled_below(here) && seen.ss_flags == SS_DISABLE);

	assert(sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = 100}, NULL) < 0 && errno == ENOMEM);
	assert(sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = STACK, .ss_flags = 77}, NULL) < 0 && errno == EINVAL);
	assert(sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = STACK}, NULL) == 0);
	raise(SIGUSR1);
	assert(handled_below(memory + STACK) && seen.ss_flags == SS_ONSTACK && seen.ss_sp == memory);

	handle(SIGUSR2, raise_another, SA_ONSTACK);
	raise(SIGUSR2);
	assert(handled_below(memory + STACK));

	handle(SIGUSR1, look_at_stack, 0);
	raise(SIGUSR1);
	assert(handled_below(here) && seen.ss_flags == 0);

	handle(SIGUSR1, look_at_stack, SA_ONSTACK);
	assert(sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = STACK, .ss_flags = AUTODISARM}, NULL) == 0);
	raise(SIGUSR1);
	assert(handled_below(memory + STACK) && seen.ss_flags == SS_DISABLE);
	assert(sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, &seen) == 0 && seen.ss_flags == AUTODISARM);

	pthread_attr_t attributes;
	pthread_t thread;
	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, STACK);
	handle(SIGSEGV, jump_out, SA_ONSTACK);
	assert(pthread_create(&thread, &attributes, overflow_stack, memory) == 0);
	join(thread);
	signal(SIGSEGV, SIG_DFL);

	change_mask(SIG_BLOCK, SIGUSR1);
	change_mask(SIG_BLOCK, SIGUSR2);
	free(memory);
}

static void alternate_stacks(void) {
	everywhere(use_alternate_stack, 0);
}

/* Handlers that interrupt a blocking call. SIGURG keeps coming during these checks. */

static int never_readable[2];

/* block waits for a signal in one of the ways that dmalloc implements differently. */
static int block(int way) {
	static sem_t never;
	char byte;
	switch (way) {
	case 0:
		return sem_wait(&never);
	case 1:
		return (int)read(never_readable[0], &byte, 1);
	default:
		return sleep(3600) > 0 ? -1 : 0;
	}
}

HANDLER(use_much_stack) {
	volatile char frame[STACK / 2];
	memset((char *)frame, 1, sizeof frame);
	handler_frame = __builtin_frame_address(0);
	assert(is_blocked(SIGURG) && fegetround() == FE_TONEAREST);
}

static __thread ucontext_t in_handler, elsewhere;

HANDLER(switch_away) {
	int error = errno;
	in_slow_handler = true;
	swapcontext(&in_handler, &elsewhere);
	in_slow_handler = false;
	errno = error;
}

static void call_and_switch_back(void) {
	for (;;) {
		make_calls();
		swapcontext(&elsewhere, &in_handler);
	}
}

static void be_interrupted(void) {
	char *memory = malloc(STACK);
	getcontext(&elsewhere); /* with SIGURG blocked */
	elsewhere.uc_stack = (stack_t){.ss_sp = memory, .ss_size = STACK};
	makecontext(&elsewhere, call_and_switch_back, 0);

	for (volatile int way = 0; way < 3; way++) {
		handle(SIGURG, use_much_stack, 0);
		fesetround(FE_UPWARD);
		change_mask(SIG_UNBLOCK, SIGURG);
		assert(block(way) < 0 && errno == EINTR);
		assert(handled_below(__builtin_frame_address(0)) && fegetround() == FE_UPWARD);
		fesetround(FE_TONEAREST);

		handle(SIGURG, switch_away, 0);
		assert(block(way) < 0 && errno == EINTR);
		change_mask(SIG_BLOCK, SIGURG);

		handle(SIGURG, jump_out, SA_RESTART);
		for (volatile int round = 0; round < ROUNDS; round++) {
			if (sigsetjmp(escape, 1) == 0) {
				change_mask(SIG_UNBLOCK, SIGURG);
				block(way);
				abort();
			}
		}
	}
	free(memory);
}

static void interruptions(void) {
	assert(pipe(never_readable) == 0);
	everywhere(be_interrupted, SIGURG);
	signal(SIGURG, SIG_IGN);
}

/* A handler begins on one thread and returns on another, as under a scheduler of coroutines that preempts them. */

static ucontext_t migrant, home;

HANDLER(yield) {
	swapcontext(&migrant, &home);
}

static void migrate(void) {
	change_mask(SIG_UNBLOCK, SIGUSR2);
	for (;;) {
		syscall(SYS_tgkill, getpid(), syscall(SYS_gettid), SIGUSR2);
		make_calls();
	}
}

static void resume_migrant(void) {
	swapcontext(&home, &migrant);
}

static void call_often(void) {
	for (int round = 0; round < ROUNDS; round++) {
		make_calls();
	}
}

static void migration(void) {
	handle(SIGUSR2, yield, 0);
	getcontext(&migrant);
	migrant.uc_stack = (stack_t){.ss_sp = malloc(STACK), .ss_size = STACK};
	makecontext(&migrant, migrate, 0);
	everywhere(resume_migrant, 0);

	for (int i = 0; i < HELPERS; i++) {
		begin(&helpers[i], call_often);
	}
	for (int i = 0; i < HELPERS; i++) {
		finish(&helpers[i], 0);
	}
}

/* Signals to the process. Every thread blocks them, unless it says otherwise. */

static __thread volatile sig_atomic_t handled;
static __thread volatile siginfo_t last;

HANDLER(count) {
	handled++;
	last = *info;
}

static bool is_pending(int signal) {
	sigset_t set;
	assert(sigpending(&set) == 0);
	return sigismember(&set, signal);
}

static void signal_own_process(void) {
	handled = 0;
	change_mask(SIG_UNBLOCK, SIGUSR1);
	for (int round = 1; round <= ROUNDS; round++) {
		assert(kill(getpid(), SIGUSR1) == 0 && handled == 2 * round - 1);
		assert(last.si_code == SI_USER && last.si_pid == getpid());
		assert(sigqueue(getpid(), SIGUSR1, (union sigval){.sival_int = round}) == 0 && handled == 2 * round);
		assert(last.si_code == SI_QUEUE && last.si_value.sival_int == round);
	}
	change_mask(SIG_BLOCK, SIGUSR1);
}

/* dmalloc makes system calls of its own to map a file. */
static void map_file_while_blocking(void) {
	handled = 0;
	raise(SIGUSR1);
	int fd = open("/bin/sh", O_RDONLY);
	assert(mmap(NULL, 4096, PROT_READ, MAP_PRIVATE, fd, 0) != MAP_FAILED && close(fd) == 0 && handled == 0);
	change_mask(SIG_UNBLOCK, SIGUSR1);
	assert(handled == 1);
	change_mask(SIG_BLOCK, SIGUSR1);
}

static void send_twice(void) {
	assert(kill(getpid(), SIGUSR1) == 0 && kill(getpid(), SIGUSR1) == 0);
}

static void take_by_unblocking(void) {
	handled = 0;
	assert(is_pending(SIGUSR1));
	change_mask(SIG_UNBLOCK, SIGUSR1);
	assert(handled == 1);
	change_mask(SIG_BLOCK, SIGUSR1);
}

static void take_by_polling(void) {
	sigset_t mask;
	pthread_sigmask(SIG_BLOCK, NULL, &mask);
	sigdelset(&mask, SIGUSR1);
	handled = 0;
	assert(ppoll(NULL, 0, NULL, &mask) < 0 && errno == EINTR && handled == 1);
}

static void own_process(void) {
	handle(SIGUSR1, count, 0);
	signal_own_process();
	everywhere(signal_own_process, 0);
	everywhere(map_file_while_blocking, 0);

	for (int i = 0; i < 2 * HELPERS; i++) {
		begin(&helpers[(i + 1) % HELPERS], send_twice);
		finish(&helpers[(i + 1) % HELPERS], 0);
		begin(&helpers[i % HELPERS], i < HELPERS ? take_by_unblocking : take_by_polling);
		finish(&helpers[i % HELPERS], 0);
		assert(!is_pending(SIGUSR1));
	}
}

static int next_value;

static void take_one(void) {
	sigset_t set = only(SIGRTMIN);
	siginfo_t info;
	assert(sigtimedwait(&set, &info, &(struct timespec){0}) == SIGRTMIN && info.si_value.sival_int == next_value);
	next_value++;
}

/* Each thread takes one of the queued signals, and leaves the others for the next. */
static void queue(void) {
	for (int round = 0; round < 2; round++) {
		for (int i = 0; i < 2 * HELPERS; i++) {
			assert(sigqueue(getpid(), SIGRTMIN, (union sigval){.sival_int = next_value + i}) == 0);
		}
		everywhere(take_one, 0);
		everywhere(take_one, 0);
	}
	assert(!is_pending(SIGRTMIN));
}

/* The kernel sends these, so no thread of the program passes them on. */
static void await_alarms(void) {
	sigset_t mask;
	pthread_sigmask(SIG_BLOCK, NULL, &mask);
	sigdelset(&mask, SIGALRM);
	for (handled = 0; handled < ROUNDS;) {
		sigsuspend(&mask);
		assert(last.si_code == SI_KERNEL);
	}
}

static void timer(void) {
	handle(SIGALRM, count, 0);
	setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = 2000, .it_interval.tv_usec = 2000}, NULL);
	everywhere(await_alarms, 0);
	setitimer(ITIMER_REAL, &(struct itimerval){0}, NULL);
}

static void report_signals(void) {
	sigset_t set = only(SIGUSR1);
	sigaddset(&set, SIGTERM);
	printf("%d\n", getpid());
	fflush(stdout);

	siginfo_t info;
	while (sigwaitinfo(&set, &info) == SIGUSR1) {
		printf("code %d from %d\n", info.si_code, info.si_pid);
		fflush(stdout);
	}
}

int main(int argc, __attribute__((unused)) char **argv) {
	const int blocked[] = {SIGUSR1, SIGUSR2, SIGURG, SIGALRM, SIGTERM, SIGRTMIN};
	for (size_t i = 0; i < sizeof blocked / sizeof *blocked; i++) {
		change_mask(SIG_BLOCK, blocked[i]);
	}
	start_helpers();

	if (argc > 1) {
		begin(&helpers[2], report_signals);
		finish(&helpers[2], 0);
		return 0;
	}

	setvbuf(stdout, NULL, _IOLBF, 0);
#define CHECK(name) name(), puts(#name)
	CHECK(small_stacks);
	CHECK(alternate_stacks);
	CHECK(interruptions);
	CHECK(migration);
	CHECK(own_process);
	CHECK(queue);
	CHECK(timer);
}
