/* Both are a generation number that waiters watch. It starts at a random value, so a waiter that is slow to wake cannot mistake
 * an object that was destroyed and created again for its own. */
#include "condition.h"
#include "mutex.h"
#include "ranks.h"
#include "waiting.h"

/* Before glibc 2.36, dlsym returns an obsolete version of these functions. */
#undef LOOKUP
#define LOOKUP(name) (dlvsym(RTLD_NEXT, name, "GLIBC_2.3.2") ?: dlsym(RTLD_NEXT, name))
FIND_ORIGINAL(pthread_cond_init)
FIND_ORIGINAL(pthread_cond_destroy)
FIND_ORIGINAL(pthread_cond_signal)
FIND_ORIGINAL(pthread_cond_broadcast)
FIND_ORIGINAL(pthread_cond_wait)
FIND_ORIGINAL(pthread_cond_timedwait)
#undef LOOKUP
#define LOOKUP(name) dlsym(RTLD_NEXT, name)
FIND_ORIGINAL(pthread_cond_clockwait)
FIND_ORIGINAL(pthread_barrier_init)
FIND_ORIGINAL(pthread_barrier_destroy)
FIND_ORIGINAL(pthread_barrier_wait)

struct __attribute__((may_alias)) condition {
	_Atomic uint64_t generation; /* its low bit says that threads wait */
	uint64_t monotonic;          /* MONOTONIC, or anything else for CLOCK_REALTIME */
};

struct __attribute__((may_alias)) barrier {
	_Atomic uint64_t word; /* the generation in the high half, and the threads that have arrived in the low half */
	uint32_t count;
};

#define MONOTONIC 0x6d6f6e6f746f6e65

/* A watcher is a thread that will read an object again. POSIX lets another thread destroy and unmap the object before that. */
struct watcher {
	const void *object;
	struct watcher *next;
	pthread_mutex_t *mutex; /* to lock if the thread is canceled */
};

static pthread_mutex_t watchers_lock = PTHREAD_MUTEX_INITIALIZER;
static struct watcher *watchers;

static void watch(struct watcher *w) {
	pthread_mutex_lock(&watchers_lock);
	w->next = watchers;
	watchers = w;
	pthread_mutex_unlock(&watchers_lock);
}

static void unwatch(struct watcher *w) {
	pthread_mutex_lock(&watchers_lock);
	struct watcher **at = &watchers;
	while (*at != w) {
		at = &(*at)->next;
	}
	*at = w->next;
	pthread_mutex_unlock(&watchers_lock);
}

static int destroy(const void *object) {
	for (;; futex_wait(&(uint32_t){0}, 0, 100)) {
		pthread_mutex_lock(&watchers_lock);
		struct watcher *w = watchers;
		while (w && w->object != object) {
			w = w->next;
		}
		pthread_mutex_unlock(&watchers_lock);
		if (!w) {
			return 0;
		}
	}
}

void conditions_in_child(void) {
	watchers_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	watchers = NULL;
	bridge = (struct bridge){PTHREAD_MUTEX_INITIALIZER, 0};
}

PUBLIC int pthread_cond_init(pthread_cond_t *cond, const pthread_condattr_t *attributes) {
	struct object o;
	clockid_t clock = CLOCK_REALTIME;
	if (!is_shared(cond, &o)) {
		return ORIGINAL(pthread_cond_init)(cond, attributes);
	}
	if (attributes) {
		pthread_condattr_getclock(attributes, &clock);
	}
	memset(cond, 0, sizeof *cond);
	((struct condition *)cond)->monotonic = clock == CLOCK_MONOTONIC ? MONOTONIC : 0;
	return 0;
}

PUBLIC int pthread_cond_destroy(pthread_cond_t *cond) {
	struct object o;
	return is_shared(cond, &o) ? destroy(cond) : ORIGINAL(pthread_cond_destroy)(cond);
}

/* A signal wakes all waiters, as POSIX allows. A waiter that has died can then never consume one. */
static int broadcast(struct condition *c, const struct object *o) {
	uint64_t seen = c->generation;
	if (seen & 1 && atomic_compare_exchange_strong(&c->generation, &seen, seen + 1)) {
		object_wake(o, false);
	}
	return 0;
}

PUBLIC int pthread_cond_signal(pthread_cond_t *cond) {
	struct object o;
	return is_shared(cond, &o) ? broadcast((struct condition *)cond, &o) : ORIGINAL(pthread_cond_signal)(cond);
}

PUBLIC int pthread_cond_broadcast(pthread_cond_t *cond) {
	struct object o;
	return is_shared(cond, &o) ? broadcast((struct condition *)cond, &o) : ORIGINAL(pthread_cond_broadcast)(cond);
}

static void cancel_wait(void *watcher) {
	unwatch(watcher);
	pthread_mutex_lock(((struct watcher *)watcher)->mutex);
}

static int await_generation(struct condition *c, const struct object *o, uint64_t seen, const struct limit *l) {
	for (int result; c->generation == seen;) {
		if ((result = object_wait(o, &c->generation, seen, 0, l)) == ETIMEDOUT) {
			return result;
		}
	}
	return 0;
}

static int wait_shared(pthread_cond_t *cond, const struct object *o, pthread_mutex_t *mutex, clockid_t clock,
                       const struct timespec *at) {
	struct condition *c = (struct condition *)cond;
	struct watcher w = {.object = c, .mutex = mutex};
	if (!is_wait_clock(clock) || (at && (at->tv_nsec < 0 || at->tv_nsec >= SECOND))) {
		return EINVAL;
	}
	if (atomic_fetch_add(&c->generation, 0) == 0) {
		atomic_compare_exchange_strong(&c->generation, &(uint64_t){0}, random_id());
	}
	uint64_t seen = atomic_fetch_or(&c->generation, 1) | 1;
	bool robust = mutex->__data.__kind & ROBUST && is_shared(mutex, &(struct object){0});
	watch(&w);
	volatile int result = pthread_mutex_unlock(mutex);
	if (result) {
		return unwatch(&w), result;
	}
	if (robust) { /* the call can report a lost page as EOWNERDEAD; locking the mutex clears the field */
		own_slot()->locking = c;
	}
	pthread_cleanup_push(cancel_wait, &w);
	result = await_generation(c, o, seen, &(struct limit){.clock = clock, .deadline = at, .cancelable = true});
	pthread_cleanup_pop(0);
	unwatch(&w);
	return pthread_mutex_lock(mutex) ?: result;
}

static int leave_bridge(pthread_mutex_t *mutex) {
	bridge.users--;
	pthread_mutex_unlock(&bridge.lock);
	return mutex ? pthread_mutex_lock(mutex) : 0;
}

static void cancel_bridged(void *mutex) {
	leave_bridge(mutex);
}

/* wait_bridged waits on a private condition variable with a shared mutex. A negative clock stands for that of the variable. */
static int wait_bridged(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *at) {
	pthread_mutex_lock(&bridge.lock);
	bridge.users++;
	volatile int result = pthread_mutex_unlock(mutex);
	if (result) {
		return leave_bridge(NULL), result;
	}
	pthread_cleanup_push(cancel_bridged, mutex);
	result = !at         ? pthread_cond_wait(cond, &bridge.lock)
	         : clock < 0 ? pthread_cond_timedwait(cond, &bridge.lock, at)
	                     : pthread_cond_clockwait(cond, &bridge.lock, clock, at);
	pthread_cleanup_pop(0);
	return leave_bridge(mutex) ?: result;
}

PUBLIC int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex) {
	struct object o;
	if (is_shared(cond, &o)) {
		return wait_shared(cond, &o, mutex, CLOCK_REALTIME, NULL);
	}
	return is_shared(mutex, &o) ? wait_bridged(cond, mutex, -1, NULL) : ORIGINAL(pthread_cond_wait)(cond, mutex);
}

PUBLIC int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *at) {
	struct object o;
	if (is_shared(cond, &o)) {
		return wait_shared(cond, &o, mutex, ((struct condition *)cond)->monotonic == MONOTONIC ? CLOCK_MONOTONIC : CLOCK_REALTIME,
		                   at);
	}
	return is_shared(mutex, &o) ? wait_bridged(cond, mutex, -1, at) : ORIGINAL(pthread_cond_timedwait)(cond, mutex, at);
}

PUBLIC int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *at) {
	struct object o;
	if (is_shared(cond, &o)) {
		return wait_shared(cond, &o, mutex, clock, at);
	}
	return is_shared(mutex, &o) && is_wait_clock(clock) ? wait_bridged(cond, mutex, clock, at)
	                                                    : ORIGINAL(pthread_cond_clockwait)(cond, mutex, clock, at);
}

PUBLIC int pthread_barrier_init(pthread_barrier_t *barrier, const pthread_barrierattr_t *attributes, unsigned count) {
	struct object o;
	bool shared = is_shared(barrier, &o);
	int result = ORIGINAL(pthread_barrier_init)(barrier, attributes, count);
	if (shared && result == 0) {
		((struct barrier *)barrier)->count = count;
		((struct barrier *)barrier)->word = random_id() << 32;
	}
	return result;
}

PUBLIC int pthread_barrier_destroy(pthread_barrier_t *barrier) {
	struct object o;
	return is_shared(barrier, &o) ? destroy(barrier) : ORIGINAL(pthread_barrier_destroy)(barrier);
}

PUBLIC int pthread_barrier_wait(pthread_barrier_t *barrier) {
	struct object o;
	if (!is_shared(barrier, &o)) {
		return ORIGINAL(pthread_barrier_wait)(barrier);
	}
	struct barrier *b = (struct barrier *)barrier;
	struct watcher w = {.object = b};
	watch(&w);
	uint64_t old = atomic_fetch_add(&b->word, 0), next;
	if (b->count == 0) {
		print_line(STDERR_FILENO,
		           "the barrier at %p is not initialized; call pthread_barrier_init in one process before any waits", (void *)b),
			abort();
	}
	do {
		next = (uint32_t)old + 1 >= b->count ? (old | UINT32_MAX) + 1 : old + 1;
	} while (!atomic_compare_exchange_strong(&b->word, &old, next));
	bool last = (uint32_t)next == 0;
	if (last) {
		object_wake(&o, false);
	}
	int64_t late = last ? 0 : monotonic_now() + SECOND;
	for (uint64_t seen = next; !last && seen >> 32 == old >> 32; seen = b->word) {
		if (monotonic_now() >= late) {
			warn_of_exited_rank(b, b->count);
		}
		object_wait(&o, &b->word, seen, 0, FOREVER);
	}
	unwatch(&w);
	return last ? PTHREAD_BARRIER_SERIAL_THREAD : 0;
}
