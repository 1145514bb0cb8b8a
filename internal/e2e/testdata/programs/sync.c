/* Checks POSIX synchronization between three or more ranks. It passes with libc's threads as ranks, too. Rank 0 prints "done". */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <dmalloc.h>

enum { THREADS = 4, ROUNDS = 100 };

static struct shared {
	pthread_mutex_t mutex;
	pthread_barrier_t barrier;
	pthread_cond_t cond;
	pthread_rwlock_t rwlock;
	sem_t semaphore;
	pthread_once_t once;
	int turn;
	_Atomic int serial, word, inside;
	_Alignas(4096) volatile long count;
	_Alignas(4096) volatile long copy;
} *_Atomic s;

static void meet(void) { s->serial += pthread_barrier_wait(&s->barrier) == PTHREAD_BARRIER_SERIAL_THREAD; }

/* ON runs a statement in one rank while the others wait. */
#define ON(rank, ...) do { meet(); if (dm_rank() == rank) { __VA_ARGS__; } meet(); } while (0)

#define AFTER(clock, milliseconds) after(&(struct timespec){0}, clock, milliseconds)
#define SOON AFTER(CLOCK_REALTIME, 5)
static struct timespec *after(struct timespec *t, clockid_t clock, long milliseconds) {
	clock_gettime(clock, t);
	long nanoseconds = t->tv_nsec + milliseconds * 1000000;
	*t = (struct timespec){t->tv_sec + nanoseconds / 1000000000, nanoseconds % 1000000000};
	return t;
}

static void init_mutex(int type, int robust) {
	pthread_mutexattr_t a;
	pthread_mutexattr_init(&a);
	pthread_mutexattr_settype(&a, type);
	pthread_mutexattr_setrobust(&a, robust);
	pthread_mutexattr_setpshared(&a, PTHREAD_PROCESS_SHARED);
	assert(pthread_mutex_init(&s->mutex, &a) == 0);
}

static void in_threads(int n, void *(*run)(void *)) {
	pthread_t threads[THREADS];
	for (int i = 0; i < n; i++)
		assert(pthread_create(&threads[i], NULL, run, NULL) == 0);
	for (int i = 0; i < n; i++)
		pthread_join(threads[i], NULL);
}

static void *lock_and_exit(void *unused) { return pthread_mutex_lock(&s->mutex), unused; }

static void mutexes(void) {
	pthread_mutex_t *m = &s->mutex;
	ON(0, init_mutex(PTHREAD_MUTEX_ERRORCHECK, 0); assert(pthread_mutex_lock(m) == 0 && pthread_mutex_lock(m) == EDEADLK && pthread_mutex_trylock(m) == EBUSY));
	ON(1, assert(pthread_mutex_unlock(m) == EPERM && pthread_mutex_trylock(m) == EBUSY && pthread_mutex_destroy(m) == EBUSY);
	   assert(pthread_mutex_timedlock(m, SOON) == ETIMEDOUT && pthread_mutex_clocklock(m, CLOCK_MONOTONIC, AFTER(CLOCK_MONOTONIC, 5)) == ETIMEDOUT);
	   assert(pthread_mutex_timedlock(m, &(struct timespec){0, -1}) == EINVAL && pthread_mutex_clocklock(m, CLOCK_BOOTTIME, SOON) == EINVAL);
	   assert(pthread_cond_wait(&s->cond, m) == EPERM));
	ON(0, assert(pthread_mutex_unlock(m) == 0 && pthread_mutex_unlock(m) == EPERM && pthread_mutex_destroy(m) == 0 && pthread_mutex_lock(m) == EINVAL));

	ON(0, *m = (pthread_mutex_t)PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP; assert(pthread_mutex_lock(m) == 0 && pthread_mutex_trylock(m) == 0 && pthread_mutex_unlock(m) == 0));
	ON(1, assert(pthread_mutex_trylock(m) == EBUSY));
	ON(0, assert(pthread_mutex_unlock(m) == 0));
	ON(1, assert(pthread_mutex_timedlock(m, &(struct timespec){0}) == 0 && pthread_mutex_unlock(m) == 0));

	ON(0, init_mutex(PTHREAD_MUTEX_NORMAL, PTHREAD_MUTEX_ROBUST); in_threads(1, lock_and_exit));
	ON(1, assert(pthread_mutex_trylock(m) == EOWNERDEAD && pthread_mutex_consistent(m) == 0 && pthread_mutex_consistent(m) == EINVAL && pthread_mutex_unlock(m) == 0);
	   in_threads(2, lock_and_exit));
	ON(2, assert(pthread_mutex_lock(m) == EOWNERDEAD && pthread_mutex_unlock(m) == 0));
	ON(0, assert(pthread_mutex_lock(m) == ENOTRECOVERABLE); init_mutex(PTHREAD_MUTEX_NORMAL, 0));
}

static void increment(void) {
	assert(s->inside++ == 0);
	s->copy = s->count + 1;
	s->count = s->copy;
	s->inside--;
}

static void *with_mutex(void *unused) {
	for (int i = 0; i < ROUNDS; i++)
		pthread_mutex_lock(&s->mutex), increment(), pthread_mutex_unlock(&s->mutex);
	return unused;
}

static void *with_semaphore(void *unused) {
	for (int i = 0; i < ROUNDS; i++)
		sem_wait(&s->semaphore), increment(), sem_post(&s->semaphore);
	return unused;
}

static void *with_rwlock(void *unused) {
	for (int i = 0; i < ROUNDS; i++) {
		pthread_rwlock_wrlock(&s->rwlock), increment(), pthread_rwlock_unlock(&s->rwlock);
		pthread_rwlock_rdlock(&s->rwlock);
		assert(s->count == s->copy && s->inside == 0);
		pthread_rwlock_unlock(&s->rwlock);
	}
	return unused;
}

static void contend(void *(*run)(void *)) {
	ON(0, s->count = s->copy = 0);
	in_threads(THREADS, run);
	ON(0, assert(s->count == dm_ranks() * THREADS * ROUNDS));
}

static void rwlocks(int kind) {
	pthread_rwlock_t *l = &s->rwlock;
	pthread_rwlockattr_t a;
	pthread_rwlockattr_init(&a);
	pthread_rwlockattr_setkind_np(&a, kind);
	ON(0, pthread_rwlock_init(l, &a); assert(pthread_rwlock_rdlock(l) == 0));
	ON(1, assert(pthread_rwlock_trywrlock(l) == EBUSY && pthread_rwlock_timedwrlock(l, SOON) == ETIMEDOUT && pthread_rwlock_timedrdlock(l, SOON) == 0 && pthread_rwlock_unlock(l) == 0));
	if (dm_rank() == 1)
		assert(pthread_rwlock_wrlock(l) == 0);
	while (dm_rank() == 0 && kind == PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP && pthread_rwlock_tryrdlock(l) == 0) /* until the writer waits */
		pthread_rwlock_unlock(l), usleep(1000);
	if (dm_rank() == 0)
		pthread_rwlock_unlock(l);
	ON(2, assert(pthread_rwlock_tryrdlock(l) == EBUSY && pthread_rwlock_clockrdlock(l, CLOCK_MONOTONIC, AFTER(CLOCK_MONOTONIC, 5)) == ETIMEDOUT);
	   assert(pthread_rwlock_clockwrlock(l, CLOCK_REALTIME, SOON) == ETIMEDOUT));
	ON(1, assert(pthread_rwlock_rdlock(l) == EDEADLK && pthread_rwlock_wrlock(l) == EDEADLK && pthread_rwlock_unlock(l) == 0));
	contend(with_rwlock);
}

static void post(int signal) { (void)signal, sem_post(&s->semaphore); }
static void ignore(int signal) { (void)signal; }
static void *await_post(void *unused) { return sem_wait(&s->semaphore) ? (void *)(long)errno : unused; }

/* interrupted signals a thread in sem_wait until the call returns, and returns its error. */
static long interrupted(void (*handler)(int), int flags) {
	pthread_t thread;
	void *result;
	sigaction(SIGUSR1, &(struct sigaction){.sa_handler = handler, .sa_flags = flags}, NULL);
	pthread_create(&thread, NULL, await_post, NULL);
	for (int i = 0; pthread_timedjoin_np(thread, &result, SOON); i++)
		flags && i == 10 ? sem_post(&s->semaphore) : pthread_kill(thread, SIGUSR1);
	return (long)result;
}

static void canceled(void *(*run)(void *)) {
	pthread_t thread;
	void *result;
	pthread_create(&thread, NULL, run, NULL);
	usleep(5000);
	assert(pthread_cancel(thread) == 0 && pthread_join(thread, &result) == 0 && result == PTHREAD_CANCELED);
}

static void semaphores(void) {
	sem_t *x = &s->semaphore;
	int value;
	ON(0, sem_init(x, 1, 0));
	ON(1, assert(sem_trywait(x) && errno == EAGAIN && sem_timedwait(x, SOON) && errno == ETIMEDOUT && sem_clockwait(x, CLOCK_MONOTONIC, AFTER(CLOCK_MONOTONIC, 5)) && errno == ETIMEDOUT);
	   assert(interrupted(ignore, 0) == EINTR && interrupted(ignore, SA_RESTART) == 0); canceled(await_post); signal(SIGUSR1, post); raise(SIGUSR1));
	ON(2, assert(sem_getvalue(x, &value) == 0 && value == 1));
	contend(with_semaphore);
}

static void unlock(void *mutex) { assert(pthread_mutex_unlock(mutex) == 0); }

static void *wait_forever(void *unused) {
	pthread_mutex_lock(&s->mutex);
	pthread_cleanup_push(unlock, &s->mutex);
	while (s->turn >= 0)
		pthread_cond_wait(&s->cond, &s->mutex);
	pthread_cleanup_pop(1);
	return unused;
}

/* take_turns passes a turn around a ring, so that one lost signal stops it. */
static void take_turns(pthread_cond_t *cond, int me, int parties) {
	pthread_mutex_lock(&s->mutex);
	for (int i = 0; i < ROUNDS; i++, s->turn++, pthread_cond_broadcast(cond))
		while (s->turn % parties != me)
			assert(pthread_cond_wait(cond, &s->mutex) == 0);
	pthread_mutex_unlock(&s->mutex);
}

static pthread_cond_t private_cond = PTHREAD_COND_INITIALIZER;
static _Atomic int parties;
static void *with_private_cond(void *unused) { return take_turns(&private_cond, parties++, 2), unused; }

static void conditions(void) {
	pthread_condattr_t a;
	pthread_condattr_init(&a);
	pthread_condattr_setclock(&a, CLOCK_MONOTONIC);
	ON(0, pthread_cond_init(&s->cond, &a); init_mutex(PTHREAD_MUTEX_ERRORCHECK, 0));
	ON(1, struct timespec end, now; pthread_mutex_lock(&s->mutex);
	   assert(pthread_cond_timedwait(&s->cond, &s->mutex, after(&end, CLOCK_MONOTONIC, 5)) == ETIMEDOUT && clock_gettime(CLOCK_MONOTONIC, &now) == 0);
	   assert(now.tv_sec > end.tv_sec || (now.tv_sec == end.tv_sec && now.tv_nsec >= end.tv_nsec));
	   assert(pthread_cond_clockwait(&s->cond, &s->mutex, CLOCK_REALTIME, SOON) == ETIMEDOUT && pthread_cond_timedwait(&private_cond, &s->mutex, SOON) == ETIMEDOUT);
	   unlock(&s->mutex); canceled(wait_forever); in_threads(2, with_private_cond); s->turn = 0);
	take_turns(&s->cond, dm_rank(), dm_ranks());
	ON(0, assert(s->turn == ROUNDS * dm_ranks() && pthread_cond_destroy(&s->cond) == 0));
}

static void futexes(void) {
	ON(0, assert(syscall(SYS_futex, &s->word, FUTEX_WAIT, 1, NULL) && errno == EAGAIN && syscall(SYS_futex, &s->word, FUTEX_WAIT, 0, &(struct timespec){0, 1000}) && errno == ETIMEDOUT));
	for (int seen; (seen = s->word) != dm_rank();)
		syscall(SYS_futex, &s->word, FUTEX_WAIT, seen, NULL);
	s->word++;
	syscall(SYS_futex, &s->word, FUTEX_WAKE, INT32_MAX);
}

static void initialize(void) {
	usleep(100000); /* so that the other ranks have to wait */
	pthread_barrier_init(&s->barrier, NULL, (unsigned)dm_ranks());
}

int main(void) {
	s = (struct shared *)(((uintptr_t)dm_root(sizeof *s + 4096) + 4095) / 4096 * 4096);
	pthread_once(&s->once, initialize);
	for (int i = 0; i < ROUNDS; i++)
		meet();
	pthread_barrier_wait(&s->barrier);
	assert(s->serial == ROUNDS);
	pthread_barrier_wait(&s->barrier);
	mutexes();
	contend(with_mutex);
	rwlocks(PTHREAD_RWLOCK_PREFER_READER_NP);
	rwlocks(PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
	semaphores();
	conditions();
	futexes();
	ON(0, puts("done"));
	return 0;
}
