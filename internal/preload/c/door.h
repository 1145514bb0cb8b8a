/* The client of mapd's control socket. Package ctlsock describes the messages, and has the same numbers. */
#pragma once
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PUBLIC __attribute__((visibility("default")))
#define PAGE ((size_t)4096)
#define ROUND(n, unit) (((n) + (unit)-1) / (unit) * (unit))

enum { OPEN = 1, WATCH, GET, HOLD, PUT, SYNC, FENCE, WAIT, WAKE, ACCEPT, UNLINK, DEVICE, TELL };
enum { ANNOUNCE = 64, INHERIT, ATTACH, NUDGE, CONNECT }; /* on the line, without a reply */
enum { WRITE = 1, COPY = 2, CREATE = 4, ONLY = 8, HANDLE = 16, NAMELESS = 32, POSIX = 64 };

struct call {
	struct letter {
		uint32_t op, length;
		uint64_t args[6];
	} ask, answer;
	const void *data; /* ask.length bytes */
	void *into;       /* has room for the answer's data */
	size_t room;
	const int *give; /* descriptors; NULL: none */
	int *take;
};

extern struct options {
	size_t keep; /* bytes; 0: all */
	bool shm;
} options;

int door_find(void);
int door_connect(int flags);
int door_dial(int flags); /* door_connect, or through the line */
int door_send(int socket, const struct call *c, int flags);
int door_ask(int socket, struct call *c); /* EPIPE: the connection broke */
int door_begin(struct call *c);           /* asks until there is an answer, and returns the connection */
int door_call(struct call *c);

/* line.c: descriptors that the library keeps open in the program. */
enum own { LINE, HEAP_UFFD, UFFD_DEVICE, OWN };
int own_fd(enum own which); /* -1 if there is none, or the program has replaced it */
int own_keep(enum own which, int fd);
void own_close(enum own which);
int line_open(void);
int line_send(uint32_t op, uint64_t argument, int fd); /* never waits */

int new_uffd(uint64_t features);
enum { HIGH = 900 }; /* shells use and close low descriptors */
int high(int fd);
void shut(int fd); /* keeps errno */

int fail(int error, const char *format, ...) __attribute__((format(printf, 2, 3)));
const char *failure(void);
void say(int fd, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* locks_held counts the locks that this thread holds with signals enabled, so that a fork in a signal handler does not wait for them. */
extern __thread __attribute__((tls_model("initial-exec"))) volatile int locks_held;
static inline void acquire(pthread_mutex_t *lock) { locks_held++, pthread_mutex_lock(lock); }
static inline void relinquish(pthread_mutex_t *lock) { pthread_mutex_unlock(lock), locks_held--; }

/* ORIGINAL(f) is the function that the library's f replaces. FIND_ORIGINAL(f) looks it up when the library is loaded, because dlsym
 * is not async-signal-safe. Only the constructors of other libraries can need it earlier. */
#define FIND_ORIGINAL(f)                                                 \
	static __typeof__(f) *_Atomic original_##f;                      \
	static __attribute__((constructor)) void find_##f(void) {        \
		int error = errno;                                       \
		original_##f = (__typeof__(f) *)dlsym(RTLD_NEXT, #f);    \
		errno = error;                                           \
	}
#define ORIGINAL(f) (original_##f ?: (find_##f(), original_##f))

/* The library has its own mmap and munmap, and these go round them. */
static inline void *sys_mmap(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	return (void *)syscall(SYS_mmap, at, size, (long)prot, (long)flags, (long)fd, offset);
}
static inline int sys_munmap(void *at, size_t size) { return (int)syscall(SYS_munmap, at, size); }

/* The allocator of libc, whose memory never leaves the machine. */
void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t), *__libc_memalign(size_t, size_t);
void __libc_free(void *);
