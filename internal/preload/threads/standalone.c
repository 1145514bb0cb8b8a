/* The C library belongs to the program: its state is shared, and its system calls are trapped. These are private replacements for
 * the parts of it that this library uses once the program's memory has moved (PRELOAD6). They do only what their callers need. */
#include "standalone.h"
#include "job.h"

#include <sched.h>
#include <stdarg.h>
#include <sys/resource.h>
#include <sys/socket.h>

/* System calls. */

static __thread int error_number;
int *own_errno(void) {
	return &error_number;
}

static long checked(long result) {
	return result < 0 && result > -(long)PAGE ? (error_number = (int)-result, -1) : result;
}

/* own_address proposes an address that rank 0 does not use for the program, although the kernel of another rank might choose one.
 */
static long own_address(size_t size) {
	static _Atomic uintptr_t used;
	return (long)(LIBRARY + LIBRARY_SPAN / 4 + atomic_fetch_add(&used, ROUND(size, PAGE)) % (LIBRARY_SPAN / 2));
}

long own_syscall(long number, long a, long b, long c, long d, long e, long f) __asm__("syscall");
long own_syscall(long number, long a, long b, long c, long d, long e, long f) {
	return checked(raw6(number, number == SYS_mmap && !a ? own_address((size_t)b) : a, b, c, d, e, f));
}

int own_fcntl(int fd, int command, long argument) __asm__("fcntl");
int own_fcntl(int fd, int command, long argument) {
	return (int)checked(raw(SYS_fcntl, fd, command, argument));
}

int own_ioctl(int fd, unsigned long request, long argument) __asm__("ioctl");
int own_ioctl(int fd, unsigned long request, long argument) {
	return (int)checked(raw(SYS_ioctl, fd, request, argument));
}

/* The caller asks whether a seccomp filter forbids it to connect again. The library's own filter does not. */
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
	return memset(set, 0xff, sizeof *set), 0;
}
int pthread_sigmask(int how, const sigset_t *set, sigset_t *old) {
	return (int)-raw(SYS_rt_sigprocmask, how, set, old, sizeof(uint64_t));
}

void abort(void) {
	raw(SYS_rt_sigprocmask, SIG_UNBLOCK, &(uint64_t){1 << (SIGABRT - 1)}, NULL, sizeof(uint64_t));
	for (;; raw(SYS_rt_sigaction, SIGABRT, (long[4]){0}, NULL, sizeof(uint64_t))) {
		raw(SYS_tkill, raw(SYS_gettid, 0), SIGABRT);
	}
}

/* Strings. */

void *memcpy(void *to, const void *from, size_t size) {
	void *next = to;
	__asm__ volatile("rep movsb" : "+D"(next), "+S"(from), "+c"(size) : : "memory");
	return to;
}

void *memset(void *to, int byte, size_t size) {
	void *next = to;
	__asm__ volatile("rep stosb" : "+D"(next), "+c"(size) : "a"(byte) : "memory");
	return to;
}

void *memmove(void *to, const void *from, size_t size) {
	if ((uintptr_t)to - (uintptr_t)from >= size) {
		return memcpy(to, from, size);
	}
	while (size-- > 0) {
		((volatile char *)to)[size] = ((const char *)from)[size];
	}
	return to;
}

void *(memchr)(const void *in, int byte, size_t size) {
	for (const unsigned char *p = in; size-- > 0; p++) {
		if (*p == (unsigned char)byte) {
			return (void *)p;
		}
	}
	return NULL;
}

size_t strnlen(const char *text, size_t most) {
	const char *end = memchr(text, 0, most);
	return end ? (size_t)(end - text) : most;
}

size_t strlen(const char *text) {
	return strnlen(text, PTRDIFF_MAX);
}
char *strcpy(char *to, const char *from) {
	return memcpy(to, from, strlen(from) + 1);
}
char *strcat(char *to, const char *from) {
	return strcpy(to + strlen(to), from), to;
}

int strcmp(const char *a, const char *b) {
	while (*a && *a == *b) {
		a++, b++;
	}
	return (unsigned char)*a - (unsigned char)*b;
}

static const char *digits(char buffer[24], uint64_t value, unsigned base, const char *prefix) {
	char *p = buffer + 23;
	*p = 0;
	do {
		*--p = "0123456789abcdef"[value % base];
	} while (value /= base);
	return memcpy(p - strlen(prefix), prefix, strlen(prefix));
}

/* It knows %s, %d, %u, %p and %%, a precision for strings, and the sizes l and z. */
int vsnprintf(char *out, size_t size, const char *format, va_list arguments) {
	size_t length = 0;
	for (; *format; format++) {
		char buffer[24] = {*format};
		const char *text = buffer;
		size_t most = SIZE_MAX;
		if (*format == '%') {
			if (*++format == '.') {
				for (most = 0; *++format >= '0' && *format <= '9';) {
					most = 10 * most + (size_t)(*format - '0');
				}
			}
			bool wide = *format == 'l' || *format == 'z';
			format += wide;
			if (*format == 's') {
				text = va_arg(arguments, const char *);
			} else if (*format == 'p') {
				text = digits(buffer, va_arg(arguments, uintptr_t), 16, "0x");
			} else if (*format != '%') {
				long value = wide ? va_arg(arguments, long) : va_arg(arguments, int);
				text = *format == 'd' && value < 0 ? digits(buffer, -(uint64_t)value, 10, "-")
				                                   : digits(buffer, (uint64_t)value, 10, "");
			}
		}
		for (; *text && most-- > 0 && length + 1 < size; text++) {
			out[length++] = *text;
		}
	}
	out[length] = 0;
	return (int)length;
}

int snprintf(char *out, size_t size, const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	int length = vsnprintf(out, size, format, arguments);
	va_end(arguments);
	return length;
}

const char *strerrordesc_np(int number) {
	static __thread char text[24];
	snprintf(text, sizeof text, "errno %d", number);
	return text;
}

/* Private memory. A block has pages of its own, and begins with its size. */

void *__libc_calloc(size_t count, size_t size) {
	size_t *block = private_alloc(count * size + 16);
	*block = count * size;
	return block + 2;
}

void __libc_free(void *p) {
	if (p) {
		sys_munmap((size_t *)p - 2, ((size_t *)p)[-2] + 16);
	}
}

void *__libc_realloc(void *p, size_t larger) {
	void *moved = __libc_calloc(1, larger);
	if (p) {
		memcpy(moved, p, ((size_t *)p)[-2]);
	}
	__libc_free(p);
	return moved;
}

/* Threads. A mutex works in shared memory too, and there is one key. */

enum { UNLOCKED, LOCKED, AWAITED };

int pthread_mutex_lock(pthread_mutex_t *mutex) {
	_Atomic uint32_t *word = (_Atomic uint32_t *)mutex;
	if (!atomic_compare_exchange_strong(word, &(uint32_t){UNLOCKED}, LOCKED)) {
		while (atomic_exchange(word, AWAITED) != UNLOCKED) {
			sleep_on(word, AWAITED, 0);
		}
	}
	return 0;
}

int pthread_mutex_unlock(pthread_mutex_t *mutex) {
	_Atomic uint32_t *word = (_Atomic uint32_t *)mutex;
	if (!atomic_compare_exchange_strong(word, &(uint32_t){LOCKED}, UNLOCKED)) {
		store_and_wake(word, UNLOCKED);
	}
	return 0;
}

int pthread_once(pthread_once_t *done, void (*function)(void)) {
	static pthread_mutex_t lock;
	pthread_mutex_lock(&lock);
	if (!*done) {
		function();
	}
	*done = true;
	return pthread_mutex_unlock(&lock);
}

static void (*key_destructor)(void *);
static __thread void *key_value;

int pthread_key_create(pthread_key_t *key, void (*destructor)(void *)) {
	*key = 0;
	key_destructor = destructor;
	return 0;
}

int pthread_setspecific(pthread_key_t key, const void *value) {
	(void)key;
	key_value = (void *)value;
	return 0;
}

void destroy_specific(void) {
	if (key_value) {
		key_destructor(key_value);
	}
}
