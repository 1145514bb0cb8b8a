/* A mutex in shared memory is a word with the owner ID of its holder. The functions here pass other mutexes on to libc. */
#include "mutex.h"
#include "ctlsock.h"
#include "resident.h"
#include "waiting.h"

FIND_ORIGINAL(pthread_mutex_init)
FIND_ORIGINAL(pthread_mutex_destroy)
FIND_ORIGINAL(pthread_mutex_lock)
FIND_ORIGINAL(pthread_mutex_trylock)
FIND_ORIGINAL(pthread_mutex_timedlock)
FIND_ORIGINAL(pthread_mutex_clocklock)
FIND_ORIGINAL(pthread_mutex_unlock)
FIND_ORIGINAL(pthread_mutex_consistent)

/* Only kind has libc's meaning, so its initializers work. The other fields are those that libc leaves zero in
 * an unlocked mutex. */
struct __attribute__((may_alias)) mutex {
	uint32_t libc_word; /* libc's lock word, which stays 0 */
	uint32_t unused;
	uint32_t depth; /* of a recursive mutex, minus one */
	_Atomic uint32_t health;
	int kind;
	int unused_too;
	_Atomic uint64_t word; /* the owner ID and WAITERS */
	uint64_t accepted;     /* of its memory, when it was last acquired */
};
_Static_assert(sizeof(struct mutex) <= sizeof(pthread_mutex_t), "a mutex must fit");

#define WAITERS (1ULL << 63)
enum { CONSISTENT, INCONSISTENT, UNRECOVERABLE }; /* the health of a robust mutex */

struct bridge bridge;

/* fetch reads the word with a write, which gets the page in one fault instead of two. */
static uint64_t fetch(struct mutex *m) {
	return atomic_fetch_add(&m->word, 0);
}

/* A program that has found a dead holder usually finds more, so it asks about the next one without waiting first. */
static _Atomic bool recovering;

static bool has_died(const struct object *o, uint64_t owner, bool robust) {
	if (is_local_owner(owner) && is_local_owner_alive(owner)) {
		recovering = false;
		return false;
	}

	int error = errno;
	struct call c = {.request = {.op = PROBE_OWNER, .args = {o->address, o->token, robust, owner}}};
	bool died = ctl_call(&c) == 0 && !c.reply.args[0];
	errno = error;
	recovering = died;
	return died;
}

/* The page of a new robust mutex is saved, or the mutex would no longer be robust if this machine failed and an older version
 * replaced it. mapd does that in the background, for many at a time. A process waits for it before it locks one. */
static _Atomic bool unsaved;

static void save(const struct object *o, const void *m, uint64_t when) {
	int error = errno;
	struct call c = {.request = {.op = SYNC, .args = {o->address, o->claim, o->offset, sizeof(struct mutex), when}}};
	if (ctl_call(&c) != 0) {
		print_line(STDERR_FILENO, "the robust mutex at %p may not survive the failure of this machine: %s", m, last_error());
	}
	errno = error;
}

static void await_saves(const struct mutex *m) {
	for (struct view v = {0}; view_next(&v);) {
		if (v.locks.robust) {
			save(&(struct object){.address = v.address, .claim = v.claim}, m, DEFERRED);
		}
	}
}

static void release(struct mutex *m, const struct object *o, struct slot *me) {
	bool robust = m->kind & ROBUST;
	uint64_t old = atomic_exchange(&m->word, 0);
	me->held -= robust;
	if (old & WAITERS) {
		object_wake(o, true);
	}
}

/* acquired finishes locking a mutex, and returns the result of the call. */
static int acquired(struct mutex *m, struct object *o, struct slot *me, bool died) {
	m->depth = 0;
	if (bridge.users) {
		pthread_mutex_lock(&bridge.lock);
		pthread_mutex_unlock(&bridge.lock);
	}
	if (!(m->kind & ROBUST)) {
		return 0;
	}
	if (m->health == UNRECOVERABLE) {
		release(m, o, me);
		return ENOTRECOVERABLE;
	}

	/* A robust mutex also counts as abandoned if its memory has lost pages since it was last acquired: they may have recorded a
	 * holder. */
	if (o->locks.changes != board->changes) {
		locate(m, o, true);
	}
	bool lost_pages = o->locks.accepted && o->locks.accepted != m->accepted;
	m->accepted = o->locks.accepted;

	if (died || lost_pages) {
		m->health = INCONSISTENT;
		return EOWNERDEAD;
	}
	return 0;
}

/* A waiter probes whether the holder is alive at growing intervals. These return the time until the first probe, and the next. */
#define SHORTEST_PROBE (SECOND / 50)

static int64_t first_probe_delay(bool robust) {
	if (!robust) {
		return SECOND;
	}
	return recovering ? 0 : SHORTEST_PROBE;
}

static int64_t next_probe_delay(int64_t waited) {
	if (waited == 0) {
		return SHORTEST_PROBE;
	}
	return waited < SECOND ? waited : SECOND;
}

/* warn_of_dead_holder is for a mutex that is not robust, and so stays locked. */
static void warn_of_dead_holder(struct mutex *m) {
	if (m->kind & VITAL) {
		print_line(STDERR_FILENO, "cannot continue: another process died while it was changing the heap of dm_malloc");
		abort();
	}
	print_line(STDERR_FILENO,
	           "this program is waiting for the mutex at %p, whose holder has exited or is on a failed machine; "
	           "only a robust mutex is released in that case",
	           (void *)m);
}

/* take_or_wait is the loop of contend. word is the mutex's word as the caller has read it. */
static int take_or_wait(struct mutex *m, struct object *o, struct slot *me, struct limit *l, uint64_t word, bool robust) {
	bool last_try = !l;
	bool warned = false;
	int64_t began = 0;
	int64_t next_probe = 0;

	for (;; word = fetch(m)) {
		bool held = word != 0;
		uint64_t holder = word & ~WAITERS;
		int64_t now = held && l ? monotonic_now() : 0;
		if (now && !began) {
			began = now;
			next_probe = now + first_probe_delay(robust);
		}

		/* Without robustness, the answer to a probe serves only for one warning. */
		bool died = false;
		if (held && (last_try || now >= next_probe)) {
			bool answer_matters = robust || (!last_try && !warned);
			died = answer_matters && has_died(o, holder, robust);
			next_probe = now + next_probe_delay(now - began);
		}

		/* The slot counts a robust mutex before the thread has it, so the count is never too low. */
		if (!held || (died && robust)) {
			me->held += robust;
			if (atomic_compare_exchange_strong(&m->word, &word, me->id | (word & WAITERS))) {
				return acquired(m, o, me, died);
			}
			me->held -= robust;
			continue;
		}

		if (last_try) {
			return l ? ETIMEDOUT : EBUSY;
		}
		if (died && m->word == word) {
			warn_of_dead_holder(m);
			warned = true;
		}

		l->pause = next_probe - now;
		l->holder = holder;
		int result = object_wait(o, &m->word, word, WAITERS, l);
		if (result == EINVAL) {
			return result;
		}
		last_try = result == ETIMEDOUT;
	}
}

/* contend acquires a mutex. Without a limit, it does not wait. */
static int contend(struct mutex *m, struct object *o, struct slot *me, struct limit *l) {
	uint64_t word = fetch(m);
	bool robust = m->kind & ROBUST;
	int type = m->kind & TYPE;
	if (m->kind == DESTROYED) {
		return EINVAL;
	}

	bool locked_by_libc = (m->libc_word & FUTEX_TID_MASK) && !(m->kind & PRIORITY_CEILING);
	if (locked_by_libc) {
		print_line(STDERR_FILENO,
		           "the mutex at %p is not initialized, or was locked without dmalloc's library; "
		           "initialize it, and start all its programs with `dmalloc run`",
		           (void *)m);
		abort();
	}

	if (robust && unsaved && atomic_exchange(&unsaved, false)) {
		await_saves(m);
		word = fetch(m);
	}
	if (robust && !o->locks.robust) {
		locate(m, o, true);
	}

	bool mine = (word & ~WAITERS) == me->id;
	if (mine && type == PTHREAD_MUTEX_RECURSIVE) {
		if (m->depth == UINT32_MAX - 1) {
			return EAGAIN;
		}
		m->depth++;
		return 0;
	}
	if (mine && type == PTHREAD_MUTEX_ERRORCHECK && l) {
		return EDEADLK;
	}

	return take_or_wait(m, o, me, l, word, robust);
}

/* If the mutex's page is lost, mapd sees in the slot that the thread can be told, and replaces the page instead of raising
 * SIGBUS. */
static int lock(pthread_mutex_t *mutex, struct object *o, struct limit *l) {
	struct mutex *m = (struct mutex *)mutex;
	struct slot *me = own_slot();
	me->locking = &m->word;
	int result = contend(m, o, me, l);
	me->locking = NULL;
	return result;
}

static int unlock(struct mutex *m, const struct object *o, struct slot *me) {
	bool mine = (fetch(m) & ~WAITERS) == me->id;
	int type = m->kind & TYPE;
	bool checks_owner = (m->kind & ROBUST) || type == PTHREAD_MUTEX_RECURSIVE || type == PTHREAD_MUTEX_ERRORCHECK;
	if (!mine && checks_owner) {
		return EPERM;
	}

	if (m->depth > 0) {
		m->depth--;
		return 0;
	}
	if (m->health == INCONSISTENT) {
		m->health = UNRECOVERABLE;
	}
	release(m, o, me);
	return 0;
}

/* These two are separate functions so that the path of a private mutex needs no stack frame. */
static __attribute__((noinline)) int lock_near(pthread_mutex_t *mutex) {
	struct object o;
	return locate(mutex, &o, false) ? lock(mutex, &o, FOREVER) : ORIGINAL(pthread_mutex_lock)(mutex);
}

static __attribute__((noinline)) int unlock_near(pthread_mutex_t *mutex) {
	struct object o;
	if (!locate(mutex, &o, false)) {
		return ORIGINAL(pthread_mutex_unlock)(mutex);
	}

	struct mutex *m = (struct mutex *)mutex;
	struct slot *me = own_slot();
	me->locking = &m->word;
	int result = unlock(m, &o, me);
	me->locking = NULL;
	return result;
}

PUBLIC int pthread_mutex_lock(pthread_mutex_t *mutex) {
	__typeof__(lock_near) *next = original_pthread_mutex_lock;
	if (near_view(mutex) || !next) {
		return lock_near(mutex);
	}
	return next(mutex);
}

PUBLIC int pthread_mutex_unlock(pthread_mutex_t *mutex) {
	__typeof__(unlock_near) *next = original_pthread_mutex_unlock;
	if (near_view(mutex) || !next) {
		return unlock_near(mutex);
	}
	return next(mutex);
}

PUBLIC int pthread_mutex_trylock(pthread_mutex_t *mutex) {
	struct object o;
	return is_shared(mutex, &o) ? lock(mutex, &o, NULL) : ORIGINAL(pthread_mutex_trylock)(mutex);
}

PUBLIC int pthread_mutex_timedlock(pthread_mutex_t *mutex, const struct timespec *at) {
	struct object o;
	return is_shared(mutex, &o) ? lock(mutex, &o, UNTIL(CLOCK_REALTIME, at)) : ORIGINAL(pthread_mutex_timedlock)(mutex, at);
}

PUBLIC int pthread_mutex_clocklock(pthread_mutex_t *mutex, clockid_t clock, const struct timespec *at) {
	struct object o;
	if (!is_shared(mutex, &o)) {
		return ORIGINAL(pthread_mutex_clocklock)(mutex, clock, at);
	}
	if (!is_wait_clock(clock)) {
		return EINVAL;
	}
	return lock(mutex, &o, UNTIL(clock, at));
}

PUBLIC int pthread_mutex_init(pthread_mutex_t *mutex, const pthread_mutexattr_t *attributes) {
	struct object o;
	struct mutex *m = (struct mutex *)mutex;
	int robust = 0;
	if (attributes && pthread_mutexattr_getrobust(attributes, &robust) == 0 && robust) {
		keep_resident(mutex, sizeof *mutex);
	}

	bool shared = near_view(mutex) && locate(mutex, &o, robust);
	int result = ORIGINAL(pthread_mutex_init)(mutex, attributes);

	/* The mutex is located again, because pages may have been replaced while the thread waited for this one. */
	if (shared && robust && locate(mutex, &o, true)) {
		m->accepted = o.locks.accepted;
		save(&o, m, LATER);
		unsaved = true;
	}
	return result;
}

PUBLIC int pthread_mutex_destroy(pthread_mutex_t *mutex) {
	struct object o;
	struct mutex *m = (struct mutex *)mutex;
	if (!is_shared(mutex, &o)) {
		return ORIGINAL(pthread_mutex_destroy)(mutex);
	}
	if (fetch(m) && !(m->kind & ROBUST)) {
		return EBUSY;
	}
	m->kind = DESTROYED;
	return 0;
}

PUBLIC int pthread_mutex_consistent(pthread_mutex_t *mutex) {
	struct object o;
	if (!is_shared(mutex, &o)) {
		return ORIGINAL(pthread_mutex_consistent)(mutex);
	}

	struct mutex *m = (struct mutex *)mutex;
	uint32_t expected = INCONSISTENT;
	return atomic_compare_exchange_strong(&m->health, &expected, CONSISTENT) ? 0 : EINVAL;
}

/* Programs that were built before glibc 2.34 may use this name, which its headers now redirect. */
PUBLIC int consistent_np(pthread_mutex_t *mutex) __asm__("pthread_mutex_consistent_np");
PUBLIC int consistent_np(pthread_mutex_t *mutex) {
	return pthread_mutex_consistent(mutex);
}
