/* A condition variable or a barrier in shared memory is a generation number that waiters watch. It starts at a random value, so a
 * waiter that is slow to wake cannot mistake an object that was destroyed and created again for its own. */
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
	_Atomic uint64_t generation; /* its low bit is HAS_WAITERS */
	uint64_t monotonic;          /* MONOTONIC, or anything else for CLOCK_REALTIME */
};

struct __attribute__((may_alias)) barrier {
	_Atomic uint64_t word; /* the generation in the high half, and the threads that have arrived in the low half */
	uint32_t count;
};

#define HAS_WAITERS 1
#define MONOTONIC 0x6d6f6e6f746f6e65 /* "monotone" in ASCII, which is unlikely in a variable that libc has initialized */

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

static bool is_watched(const void *object) {
	pthread_mutex_lock(&watchers_lock);
	struct watcher *w = watchers;
	while (w && w->object != object) {
		w = w->next;
	}
	pthread_mutex_unlock(&watchers_lock);
	return w != NULL;
}

/* destroy waits until no thread of this process will read an object again. */
static int destroy(const void *object) {
	while (is_watched(object)) {
		nap(100);
	}
	return 0;
}

void conditions_in_child(void) {
	watchers_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	watchers = NULL;
	bridge = (struct bridge){.lock = PTHREAD_MUTEX_INITIALIZER};
}

PUBLIC int pthread_cond_init(pthread_cond_t *cond, const pthread_condattr_t *attributes) {
	struct object o;
	if (!is_shared(cond, &o)) {
		return ORIGINAL(pthread_cond_init)(cond, attributes);
	}

	clockid_t clock = CLOCK_REALTIME;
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
	if (!(seen & HAS_WAITERS)) {
		return 0;
	}

	/* Adding 1 clears the flag and begins the next generation. If another thread does that first, it wakes the waiters. */
	if (atomic_compare_exchange_strong(&c->generation, &seen, seen + 1)) {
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
	while (c->generation == seen) {
		if (object_wait(o, &c->generation, seen, 0, l) == ETIMEDOUT) {
			return ETIMEDOUT;
		}
	}
	return 0;
}

static int wait_shared(pthread_cond_t *cond, const struct object *o, pthread_mutex_t *mutex, clockid_t clock,
                       const struct timespec *at) {
	struct condition *c = (struct condition *)cond;
	struct watcher w = {.object = c, .mutex = mutex};
	if (!is_wait_clock(clock) || (at && !has_valid_nanoseconds(at))) {
		return EINVAL;
	}

	/* The first waiter chooses the generation. Reading with a write gets the page in one fault instead of two. */
	if (atomic_fetch_add(&c->generation, 0) == 0) {
		atomic_compare_exchange_strong(&c->generation, &(uint64_t){0}, random_id());
	}
	uint64_t seen = atomic_fetch_or(&c->generation, HAS_WAITERS) | HAS_WAITERS;

	bool robust = (mutex->__data.__kind & ROBUST) && is_shared(mutex, &(struct object){0});
	watch(&w);
	volatile int result = pthread_mutex_unlock(mutex); /* volatile, because pthread_cleanup_push uses setjmp */
	if (result) {
		unwatch(&w);
		return result;
	}

	/* With a robust mutex, the call can report a lost page as EOWNERDEAD. Locking the mutex clears the field. */
	if (robust) {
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

enum { OWN_CLOCK = -1 }; /* the clock that the condition variable was created with */

/* wait_bridged waits on a private condition variable with a shared mutex. mutex.h describes the bridge. */
static int wait_bridged(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *at) {
	pthread_mutex_lock(&bridge.lock);
	bridge.users++;
	volatile int result = pthread_mutex_unlock(mutex);
	if (result) {
		leave_bridge(NULL);
		return result;
	}

	pthread_cleanup_push(cancel_bridged, mutex);
	if (!at) {
		result = pthread_cond_wait(cond, &bridge.lock);
	} else if (clock == OWN_CLOCK) {
		result = pthread_cond_timedwait(cond, &bridge.lock, at);
	} else {
		result = pthread_cond_clockwait(cond, &bridge.lock, clock, at);
	}
	pthread_cleanup_pop(0);

	return leave_bridge(mutex) ?: result;
}

PUBLIC int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex) {
	struct object o;
	if (is_shared(cond, &o)) {
		return wait_shared(cond, &o, mutex, CLOCK_REALTIME, NULL);
	}
	if (is_shared(mutex, &o)) {
		return wait_bridged(cond, mutex, OWN_CLOCK, NULL);
	}
	return ORIGINAL(pthread_cond_wait)(cond, mutex);
}

PUBLIC int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *at) {
	struct object o;
	if (is_shared(cond, &o)) {
		bool monotonic = ((struct condition *)cond)->monotonic == MONOTONIC;
		return wait_shared(cond, &o, mutex, monotonic ? CLOCK_MONOTONIC : CLOCK_REALTIME, at);
	}
	if (is_shared(mutex, &o)) {
		return wait_bridged(cond, mutex, OWN_CLOCK, at);
	}
	return ORIGINAL(pthread_cond_timedwait)(cond, mutex, at);
}

PUBLIC int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *at) {
	struct object o;
	if (is_shared(cond, &o)) {
		return wait_shared(cond, &o, mutex, clock, at);
	}
	if (is_shared(mutex, &o) && is_wait_clock(clock)) {
		return wait_bridged(cond, mutex, clock, at);
	}
	return ORIGINAL(pthread_cond_clockwait)(cond, mutex, clock, at);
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

static uint32_t generation_of(uint64_t word) {
	return (uint32_t)(word >> 32);
}

static uint32_t arrivals_of(uint64_t word) {
	return (uint32_t)word;
}

/* arrive counts this thread at a barrier, and returns the new word. The last thread begins the next generation,
 * with no arrivals. */
static uint64_t arrive(struct barrier *b) {
	uint64_t old = atomic_fetch_add(&b->word, 0);
	if (b->count == 0) {
		print_line(STDERR_FILENO,
		           "the barrier at %p is not initialized; call pthread_barrier_init in one process before any waits", (void *)b);
		abort();
	}

	uint64_t next;
	do {
		bool last = arrivals_of(old) + 1 >= b->count;
		next = last ? (old | UINT32_MAX) + 1 : old + 1;
	} while (!atomic_compare_exchange_strong(&b->word, &old, next));
	return next;
}

static void await_others(struct barrier *b, const struct object *o, uint64_t arrived) {
	int64_t late = monotonic_now() + SECOND;
	for (uint64_t seen = arrived; generation_of(seen) == generation_of(arrived); seen = b->word) {
		if (monotonic_now() >= late) {
			warn_of_exited_rank(b, b->count);
		}
		object_wait(o, &b->word, seen, 0, FOREVER);
	}
}

PUBLIC int pthread_barrier_wait(pthread_barrier_t *barrier) {
	struct object o;
	if (!is_shared(barrier, &o)) {
		return ORIGINAL(pthread_barrier_wait)(barrier);
	}

	struct barrier *b = (struct barrier *)barrier;
	struct watcher w = {.object = b};
	watch(&w);

	uint64_t word = arrive(b);
	bool last = arrivals_of(word) == 0;
	if (last) {
		object_wake(&o, false);
	} else {
		await_others(b, &o, word);
	}

	unwatch(&w);
	return last ? PTHREAD_BARRIER_SERIAL_THREAD : 0;
}
