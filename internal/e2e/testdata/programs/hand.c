/* Does to a shared memory what lines of standard input say, and answers each with a line: a number, or the name of an errno or a signal. */
#define _GNU_SOURCE
#include <dmalloc.h>
#include <errno.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define IS(word) (strcmp(verb, word) == 0)
#define WORD(offset) ((_Atomic long *)(memory + (offset)))

static char *memory;
static sigjmp_buf touch;
static _Atomic long counted, stopped;
static long pages, place;
static pthread_t counters[2];

static void caught(int signal) { siglongjmp(touch, signal); }

static void *count(void *unused) {
	for (long i = 0; !stopped; i++, counted++) {
		++*WORD(i / 50 % pages * 4096 + place);
		if (i % 2000 == 0) /* the nodes need the processors, too */
			usleep(200);
	}
	return unused;
}

/* The lock is on the first page, and guards a plain counter on the second. */
static long count_locked(long times) {
	for (long *n = (long *)(memory + 4096); times > 0; times--) {
		if (dm_lock((dm_lock_t *)memory) || dm_get(n, 8, DM_READ))
			return -1;
		long seen = *n;
		dm_put(n, 8);
		do {
			if (dm_get(n, 8, DM_WRITE))
				return -1;
			*n = seen + 1;
		} while (dm_put(n, 8));
		if (dm_unlock((dm_lock_t *)memory))
			return -1;
	}
	return 0;
}

static long add_in_child(long offset, long n) {
	int status;
	if (fork() == 0) {
		*WORD(offset) += n;
		_exit(0);
	}
	return wait(&status) < 0 ? -1 : status;
}

/* Has the kernel read one place, and write another. */
static long through_pipe(long from, long to) {
	int ends[2];
	return pipe(ends) || write(ends[1], memory + from, 8) < 0 ? -1 : read(ends[0], memory + to, 8);
}

static long obey(const char *verb, const char *name, long a, long b, long c) {
	long sum = 0;
	if (IS("open")) {
		char *p = dm_open(name, b, c);
		return p ? (long)(memory = p) : -1;
	}
	if (IS("count")) {
		pages = a, place = b, stopped = 0;
		return pthread_create(counters, NULL, count, NULL) || pthread_create(counters + 1, NULL, count, NULL);
	}
	if (IS("stop")) {
		stopped = 1;
		return pthread_join(counters[0], NULL) || pthread_join(counters[1], NULL) ? -1 : counted;
	}
	if (IS("sum") || IS("fill")) {
		for (size_t at = 0; at < dm_size(memory); at += 4096)
			sum += *verb == 's' ? *WORD(at) : (*WORD(at) = a + at);
		return sum;
	}
	return IS("load")      ? *WORD(a)
	       : IS("store")   ? *WORD(a) = b
	       : IS("counted") ? counted
	       : IS("locked")  ? count_locked(a)
	       : IS("child")   ? add_in_child(a, b)
	       : IS("pipe")    ? through_pipe(a, b)
	       : IS("close")   ? dm_close(memory)
	       : IS("unlink")  ? dm_unlink(name)
	       : IS("get")     ? dm_get(memory + a, b, c)
	       : IS("pin")     ? dm_pin(memory + a, b, c)
	       : IS("put")     ? dm_put(memory + a, b)
	       : IS("sync")    ? dm_sync(memory + a, b)
	       : IS("fence")   ? dm_fence()
	       : IS("accept")  ? dm_accept(memory)
	       : IS("wait")    ? dm_wait((uint32_t *)(memory + a), b, c)
	       : IS("wake")    ? dm_wake((uint32_t *)(memory + a), b)
	       : IS("barrier") ? dm_barrier((dm_barrier_t *)(memory + a), b)
	                       : (abort(), 0);
}

int main(void) {
	setlinebuf(stdout);
	signal(SIGBUS, caught);
	signal(SIGSEGV, caught);
	int signal = sigsetjmp(touch, 1);
	if (signal)
		printf("SIG%s\n", sigabbrev_np(signal));
	for (char line[200], verb[20], name[100] = ""; fgets(line, sizeof line, stdin);) {
		long b = 0, c = 0;
		sscanf(line, "%19s %99s %ld %ld", verb, name, &b, &c);
		long result = obey(verb, name, atol(name), b, c);
		if (result == -1)
			printf("%s %s\n", strerrorname_np(errno), dm_error());
		else
			printf(IS("open") ? "%#lx\n" : "%ld\n", result);
	}
}
