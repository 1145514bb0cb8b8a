/* Private replacements for errno and for the C library's wrappers of system calls.
 *
 * The C library belongs to the program: its state is shared between the ranks, and its system calls are trapped. The files
 * own_*.c replace the parts of it that this library uses once the program's memory has moved (PRELOAD6), mostly for the modules
 * that it takes from ../c. The replacements are not exported, and do only what their callers need. */
#include "job.h"

#include <sched.h>
#include <sys/resource.h>
#include <sys/socket.h>

enum { MAX_ERRNO = 4095 }; /* the kernel returns an error as a number from -MAX_ERRNO to -1 */

/* The library's private mappings are in the middle half of its span. */
#define MAPPINGS (LIBRARY + LIBRARY_SPAN / 4)
#define MAPPINGS_SPAN (LIBRARY_SPAN / 2)

static __thread int error_number;

/* The file flags makes errno expand to a call of this function. */
int *own_errno(void) {
	return &error_number;
}

/* checked converts the kernel's result to the C library's convention: -1, with the error in errno. */
static long checked(long result) {
	if (result < 0 && result >= -MAX_ERRNO) {
		error_number = (int)-result;
		return -1;
	}
	return result;
}

/* next_address proposes an address for a private mapping. Left to itself, the kernel of another rank might choose one that rank 0
 * uses for the program. */
static long next_address(size_t size) {
	static _Atomic uintptr_t used;
	uintptr_t offset = atomic_fetch_add(&used, ROUND(size, PAGE));
	return (long)(MAPPINGS + offset % MAPPINGS_SPAN);
}

/* The C library declares the next four as variadic, so they have other names in C. */

long own_syscall(long number, long a, long b, long c, long d, long e, long f) __asm__("syscall");
long own_syscall(long number, long a, long b, long c, long d, long e, long f) {
	bool maps_anywhere = number == SYS_mmap && a == 0;
	if (maps_anywhere) {
		size_t size = (size_t)b;
		a = next_address(size);
	}
	return checked(raw6(number, a, b, c, d, e, f));
}

int own_fcntl(int fd, int command, long argument) __asm__("fcntl");
int own_fcntl(int fd, int command, long argument) {
	return (int)checked(raw(SYS_fcntl, fd, command, argument));
}

int own_ioctl(int fd, unsigned long request, long argument) __asm__("ioctl");
int own_ioctl(int fd, unsigned long request, long argument) {
	return (int)checked(raw(SYS_ioctl, fd, request, argument));
}

/* The only caller, line_open, asks whether a seccomp filter may forbid it to connect again. The library's own filter does not. */
int own_prctl(void) __asm__("prctl");
int own_prctl(void) {
	return 0;
}

int socket(int domain, int type, int protocol) {
	return (int)checked(raw(SYS_socket, domain, type, protocol));
}

int socketpair(int domain, int type, int protocol, int pair[2]) {
	return (int)checked(raw(SYS_socketpair, domain, type, protocol, pair));
}

int getrlimit(__rlimit_resource_t resource, struct rlimit *limit) {
	return (int)checked(raw(SYS_getrlimit, resource, limit));
}

int clock_gettime(clockid_t clock, struct timespec *now) {
	return (int)checked(raw(SYS_clock_gettime, clock, now));
}

int sched_yield(void) {
	return (int)raw(SYS_sched_yield, 0);
}

int sigfillset(sigset_t *set) {
	memset(set, 0xff, sizeof *set);
	return 0;
}

int pthread_sigmask(int how, const sigset_t *set, sigset_t *old) {
	return (int)-raw(SYS_rt_sigprocmask, how, set, old, sizeof(uint64_t));
}

void abort(void) {
	uint64_t signals = BIT(SIGABRT);

	/* If the program ignores the signal, or its handler returns, the next attempt has the default action. */
	for (;;) {
		raw(SYS_rt_sigprocmask, SIG_UNBLOCK, &signals, NULL, sizeof signals);
		raise_here(SIGABRT);
		long default_action[4] = {0}; /* the kernel's struct sigaction */
		raw(SYS_rt_sigaction, SIGABRT, default_action, NULL, sizeof signals);
	}
}
