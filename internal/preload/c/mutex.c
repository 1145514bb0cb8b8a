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

/* Only kind has libc's meaning, so its initializers work. The other fields are those that libc leaves zero in an unlocked mutex.
 */
struct __attribute__((may_alias)) mutex {
	uint32_t libc_word, unused;
	uint32_t depth; /* of a recursive mutex, minus one */
	_Atomic uint32_t health;
	int kind, unused_too;
	_Atomic uint64_t word; /* the owner ID and WAITERS */
	uint64_t accepted;     /* of its memory, when it was last acquired */
};
_Static_assert(sizeof(struct mutex) <= sizeof(pthread_mutex_t), "a mutex must fit");

#define WAITERS (1ULL << 63)
enum { CONSISTENT, INCONSISTENT, UNRECOVERABLE };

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
	struct call c = {.request = {PROBE_OWNER, 0, {o->address, o->token, robust, owner}}};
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
	if (ctl_call(&(struct call){.request = {SYNC, 0, {o->address, o->claim, o->offset, sizeof(struct mutex), when}}})) {
		print_line(STDERR_FILENO, "the robust mutex at %p may not survive the failure of this machine: %s", m, last_error());
	}
	errno = error;
}

static void await_saves(const struct mutex *m) {
	for (struct view v = {0}; view_find((void *)((uintptr_t)v.start + v.length), SIZE_MAX, &v);) {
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

/* A robust mutex also counts as abandoned if its memory has lost pages since it was last acquired: they may have recorded a
 * holder. */
static int acquired(struct mutex *m, struct object *o, struct slot *me, bool died) {
	m->depth = 0;
	if (bridge.users) {
		pthread_mutex_lock(&bridge.lock), pthread_mutex_unlock(&bridge.lock);
	}
	if (!(m->kind & ROBUST)) {
		return 0;
	}
	if (m->health == UNRECOVERABLE) {
		return release(m, o, me), ENOTRECOVERABLE;
	}
	if (o->locks.changes != board->changes) {
		locate(m, o, true);
	}
	died |= o->locks.accepted && o->locks.accepted != m->accepted;
	m->accepted = o->locks.accepted;
	if (died) {
		m->health = INCONSISTENT;
	}
	return died ? EOWNERDEAD : 0;
}

/* contend acquires a mutex. Without a limit, it does not wait. A waiter asks whether the holder is alive at growing intervals. */
static int contend(struct mutex *m, struct object *o, struct slot *me, struct limit *l) {
	uint64_t word = fetch(m);
	bool robust = m->kind & ROBUST, warned = false, last = !l;
	int type = m->kind & TYPE;
	if (m->kind == DESTROYED) {
		return EINVAL;
	}
	if (m->libc_word & FUTEX_TID_MASK && !(m->kind & PRIORITY_CEILING)) {
		print_line(
			STDERR_FILENO,
			"the mutex at %p is not initialized, or is held by a program that uses an older dmalloc; start all its programs with the same version",
			(void *)m);
		abort();
	}
	if (robust && unsaved && atomic_exchange(&unsaved, false)) {
		await_saves(m), word = fetch(m);
	}
	if (robust && !o->locks.robust) {
		locate(m, o, true);
	}
	if ((word & ~WAITERS) == me->id && type == PTHREAD_MUTEX_RECURSIVE) {
		return m->depth == UINT32_MAX - 1 ? EAGAIN : (m->depth++, 0);
	}
	if ((word & ~WAITERS) == me->id && type == PTHREAD_MUTEX_ERRORCHECK && l) {
		return EDEADLK;
	}
	for (int64_t began = 0, probe = 0;; word = fetch(m)) {
		int64_t now = word && l ? monotonic_now() : 0;
		if (now && !began) {
			probe = (began = now) + (!robust ? SECOND : recovering ? 0 : SECOND / 50);
		}
		bool due = word && (last || now >= probe),
			 died = due && (robust || (!last && !warned)) && has_died(o, word & ~WAITERS, robust);
		if (due) {
			probe = now + (now == began ? SECOND / 50 : now - began < SECOND ? now - began : SECOND);
		}
		if (!word || (died && robust)) {
			me->held += robust;
			if (atomic_compare_exchange_strong(&m->word, &word, me->id | (word & WAITERS))) {
				return acquired(m, o, me, died);
			}
			me->held -= robust;
			continue;
		}
		if (last) {
			return l ? ETIMEDOUT : EBUSY;
		}
		if (died && m->word == word) {
			if (m->kind & VITAL) {
				print_line(STDERR_FILENO, "cannot continue: another process died while it was changing the heap of dm_malloc"),
					abort();
			}
			print_line(
				STDERR_FILENO,
				"this program is waiting for the mutex at %p, whose holder has exited or is on a failed machine; only a robust mutex is released in that case",
				(void *)m);
			warned = true;
		}
		l->pause = probe - now;
		l->holder = word & ~WAITERS;
		int result = object_wait(o, &m->word, word, WAITERS, l);
		if (result == EINVAL) {
			return result;
		}
		last = result == ETIMEDOUT;
	}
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
	if (!mine && (m->kind & ROBUST || type == PTHREAD_MUTEX_RECURSIVE || type == PTHREAD_MUTEX_ERRORCHECK)) {
		return EPERM;
	}
	if (m->depth > 0) {
		return m->depth--, 0;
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
	return near_view(mutex) || !next ? lock_near(mutex) : next(mutex);
}

PUBLIC int pthread_mutex_unlock(pthread_mutex_t *mutex) {
	__typeof__(unlock_near) *next = original_pthread_mutex_unlock;
	return near_view(mutex) || !next ? unlock_near(mutex) : next(mutex);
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
	return !is_shared(mutex, &o)  ? ORIGINAL(pthread_mutex_clocklock)(mutex, clock, at)
	       : is_wait_clock(clock) ? lock(mutex, &o, UNTIL(clock, at))
	                              : EINVAL;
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
	if (shared && robust &&
	    locate(mutex, &o, true)) { /* again, because pages may have been replaced while the thread waited for this one */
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
	return atomic_compare_exchange_strong(&((struct mutex *)mutex)->health, &(uint32_t){INCONSISTENT}, CONSISTENT) ? 0 : EINVAL;
}

/* Programs that were built before glibc 2.34 may use this name, which its headers now redirect. */
PUBLIC int consistent_np(pthread_mutex_t *mutex) __asm__("pthread_mutex_consistent_np");
PUBLIC int consistent_np(pthread_mutex_t *mutex) {
	return pthread_mutex_consistent(mutex);
}
