/* What every module needs: error reporting, raw system calls, and access to the libc functions that the library replaces. */
#pragma once
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <linux/userfaultfd.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define PUBLIC __attribute__((visibility("default")))
#define PAGE ((size_t)4096)

/* ROUND rounds up to a multiple of a unit. Both macros evaluate the unit more than once. */
#define ROUND(n, unit) (((n) + (unit) - 1) / (unit) * (unit))
#define ROUND_DOWN(n, unit) ((n) / (unit) * (unit))

static inline size_t least(size_t a, size_t b) {
	return a < b ? a : b;
}

static inline size_t greatest(size_t a, size_t b) {
	return a > b ? a : b;
}

/* saturated_product returns SIZE_MAX if the product overflows. */
static inline size_t saturated_product(size_t a, size_t b) {
	size_t product;
	bool overflows = __builtin_mul_overflow(a, b, &product);
	return overflows ? SIZE_MAX : product;
}

/* has_several_bits reports whether n is neither 0 nor a power of two. */
static inline bool has_several_bits(size_t n) {
	return (n & (n - 1)) != 0;
}

/* TAIL_CALL marks a return statement that is correct only as a jump. Clang then fails rather than emit a call. */
#if defined __clang__ && __has_attribute(musttail)
#define TAIL_CALL __attribute__((musttail))
#else
#define TAIL_CALL
#endif

#if defined __has_feature && !defined __SANITIZE_ADDRESS__ /* older versions of clang lack GCC's macro */
#if __has_feature(address_sanitizer)
#define __SANITIZE_ADDRESS__ 1
#endif
#endif

/* API(name) is the name under which the library defines a function that AddressSanitizer replaces too, such as malloc. */
#ifdef __SANITIZE_ADDRESS__
#define API(name) checked_##name
#else
#define API(name) name
#endif

/* The library keeps its descriptors from this number on, because shells use and close low ones. */
enum { HIGH = 900 };

/* move_fd_high returns the new number of a descriptor, or the old one if it cannot be moved. */
int move_fd_high(int fd);

void close_fd(int fd);    /* keeps errno, and accepts -1 */
uint64_t random_id(void); /* odd; keeps errno */

extern __thread char error_text[448]; /* the message of this thread's last failure */

/* fail sets errno and the text that last_error returns in this thread. It returns -1. */
int fail(int error, const char *format, ...) __attribute__((format(printf, 2, 3)));
const char *last_error(void);

/* print_line writes "dmalloc: ", a message and a newline with one system call. It keeps errno. */
void print_line(int fd, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* locks_held counts the locks that this thread holds with signals enabled, so that a fork in a signal handler does not wait for
 * them. acquire and relinquish maintain it. */
extern __thread __attribute__((tls_model("initial-exec"))) volatile int locks_held;

static inline void acquire(pthread_mutex_t *lock) {
	locks_held++;
	pthread_mutex_lock(lock);
}

static inline void relinquish(pthread_mutex_t *lock) {
	pthread_mutex_unlock(lock);
	locks_held--;
}

/* ORIGINAL(f) is the function that the library's f replaces. FIND_ORIGINAL(f) looks it up when the library is loaded, because
 * dlsym is not async-signal-safe. Only the constructors of other libraries can need it earlier. */
#define FIND_ORIGINAL(f)                                                                         \
	static __typeof__(f) *_Atomic original_##f;                                                  \
	static __attribute__((constructor)) void find_##f(void) {                                    \
		int error = errno;                                                                       \
		original_##f = (__typeof__(f) *)LOOKUP(#f);                                              \
		errno = error;                                                                           \
	}                                                                                            \
	static inline __attribute__((always_inline, unused)) __typeof__(f) *get_original_##f(void) { \
		__typeof__(f) *function = original_##f;                                                  \
		if (function) {                                                                          \
			return function;                                                                     \
		}                                                                                        \
		find_##f();                                                                              \
		return original_##f;                                                                     \
	}
#define LOOKUP(name) dlsym(RTLD_NEXT, name)
#define ORIGINAL(f) get_original_##f()

/* These bypass the library's replacements of mmap and munmap. */
static inline void *sys_mmap(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	return (void *)syscall(SYS_mmap, at, size, (long)prot, (long)flags, (long)fd, offset);
}

static inline int sys_munmap(void *at, size_t size) {
	return (int)syscall(SYS_munmap, at, size);
}

/* libc's allocator, whose memory is never paged to another node. */
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *p, size_t size);
void *__libc_memalign(size_t align, size_t size);
void __libc_free(void *);

/* raw(number, arguments...) makes a system call without touching errno, which the evictor does not have. It returns the result,
 * or a negated error number. Missing arguments are 0. */
static inline long raw6(long number, long a, long b, long c, long d, long e, long f) {
#ifdef __x86_64__
	register long r10 __asm__("r10") = d;
	register long r8 __asm__("r8") = e;
	register long r9 __asm__("r9") = f;
	__asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9) : "rcx", "r11", "memory");
	return number;
#else /* other architectures never page, so they have no evictor */
	long result = syscall(number, a, b, c, d, e, f);
	return result < 0 ? -errno : result;
#endif
}

#define RAW(number, a, b, c, d, e, f, ...) raw6(number, (long)(a), (long)(b), (long)(c), (long)(d), (long)(e), (long)(f))
#define raw(...) RAW(__VA_ARGS__, 0, 0, 0, 0, 0, 0, 0)

/* Futex wait and wake. Both use the low half of a 64-bit word. */
static inline long futex_wait(const volatile void *word, uint64_t value, long microseconds) {
	struct timespec timeout = {.tv_sec = microseconds / 1000000, .tv_nsec = microseconds % 1000000 * 1000};
	return raw(SYS_futex, word, FUTEX_WAIT, (uint32_t)value, &timeout);
}

static inline void futex_wake(const volatile void *word) {
	raw(SYS_futex, word, FUTEX_WAKE, INT32_MAX);
}

/* nap sleeps for a time, or until a signal handler runs. Unlike nanosleep, it is not a cancellation point. */
static inline void nap(long microseconds) {
	uint32_t never_woken = 0;
	futex_wait(&never_woken, 0, microseconds);
}
