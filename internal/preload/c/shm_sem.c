/* Named semaphores with the option shm. As in libc, the semaphore NAME is the shared memory object sem.NAME. */
#include "options.h"
#include "shm_handle.h"
#include "view.h"

#include <limits.h>
#include <semaphore.h>
#include <stdarg.h>

FIND_ORIGINAL(sem_open)
FIND_ORIGINAL(sem_close)
FIND_ORIGINAL(sem_unlink)

/* An object has its name before it has a value, so a semaphore exists only from the moment that READY is set. */
struct named {
	_Atomic uint64_t value;
	_Atomic uint64_t unused[3], state;
};
_Static_assert(sizeof(sem_t) <= 4 * sizeof(uint64_t), "state must follow the semaphore");

enum { EMPTY, CLAIMED, READY };
enum { PATIENCE_MS = 5000 }; /* for the creator, which may have died */

/* POSIX requires that a process gets the same address each time it opens a semaphore. The lock of the views guards the list. */
static struct opened {
	uint64_t address, token;
	struct named *semaphore;
	unsigned count;
	struct opened *next;
} *opened;

static bool object_name(char object[NAME_MAX + 1], const char *name) {
	name += strspn(name, "/");
	if (!*name || strchr(name, '/')) {
		return errno = EINVAL, false;
	}
	return snprintf(object, NAME_MAX + 1, "sem.%s", name) <= NAME_MAX || (errno = ENAMETOOLONG, false);
}

/* initialize waits until a semaphore is ready. If its creator takes too long, a caller with O_CREAT takes its place. */
static bool initialize(struct named *s, bool created, bool may_create, unsigned value) {
	for (int waited = 0; s->state != READY; waited++) {
		uint64_t state = s->state;
		bool late = waited >= PATIENCE_MS;
		if (state != READY && (late ? may_create : created && state == EMPTY) &&
		    atomic_compare_exchange_strong(&s->state, &state, CLAIMED)) {
			s->value = value;
			s->state = READY;
		} else if (late && !may_create) {
			return errno = ENOENT, false;
		} else {
			futex_wait(&(uint32_t){0}, 0, 1000);
		}
	}
	return true;
}

/* remember returns the process's mapping of a semaphore: an earlier one, or s. */
static struct named *remember(const struct handle *h, struct named *s) {
	struct opened *fresh = __libc_malloc(sizeof *fresh), *o;
	sigset_t signals = lock_views();
	for (o = opened; o && (o->address != h->address || o->token != h->token);) {
		o = o->next;
	}
	if (!o && (o = fresh)) {
		*o = (struct opened){h->address, h->token, s, 0, opened};
		opened = o;
		fresh = NULL;
	}
	s = o ? (o->count++, o->semaphore) : NULL;
	unlock_views(&signals);
	__libc_free(fresh);
	return s;
}

static sem_t *open_named(const char *object, int flags, mode_t mode, unsigned value) {
	int fd;
	bool created;
	do { /* until no other process has removed the name between the two calls */
		created = flags & O_CREAT && (fd = shm_open(object, O_RDWR | O_CREAT | O_EXCL, mode)) >= 0;
		if (!created && (!(flags & O_CREAT) || (errno == EEXIST && !(flags & O_EXCL)))) {
			fd = shm_open(object, O_RDWR, 0);
		}
	} while (fd < 0 && errno == ENOENT && flags & O_CREAT);
	if (fd < 0) {
		return SEM_FAILED;
	}
	struct handle h = {0};
	struct stat file;
	struct named *s = MAP_FAILED, *kept = NULL;
	if (fstat(fd, &file) == 0 && (file.st_size >= (off_t)sizeof *s || ftruncate(fd, sizeof *s) == 0) && is_handle(fd, &h)) {
		s = mmap(NULL, sizeof *s, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	}
	if (s != MAP_FAILED && initialize(s, created, flags & O_CREAT, value)) {
		kept = remember(&h, s);
	}
	int error = errno;
	if (s != MAP_FAILED && s != kept) {
		munmap(s, sizeof *s);
	}
	if (!kept && created) {
		shm_unlink(object);
	}
	close_fd(fd);
	errno = error;
	return kept ? (sem_t *)kept : SEM_FAILED;
}

PUBLIC sem_t *sem_open(const char *name, int flags, ...) {
	char object[NAME_MAX + 1];
	va_list args;
	va_start(args, flags);
	mode_t mode = flags & O_CREAT ? va_arg(args, mode_t) : 0;
	unsigned value = flags & O_CREAT ? va_arg(args, unsigned) : 0;
	va_end(args);
	if (!options.shm) {
		return ORIGINAL(sem_open)(name, flags, mode, value);
	}
	if (value > SEM_VALUE_MAX) {
		return errno = EINVAL, SEM_FAILED;
	}
	return object_name(object, name) ? open_named(object, flags, mode, value) : SEM_FAILED;
}

PUBLIC int sem_close(sem_t *semaphore) {
	sigset_t signals = lock_views();
	struct opened **at = &opened, *o;
	while ((o = *at) && (sem_t *)o->semaphore != semaphore) {
		at = &o->next;
	}
	bool last = o && --o->count == 0;
	if (last) {
		*at = o->next;
	}
	unlock_views(&signals);
	if (!last) {
		return o ? 0 : ORIGINAL(sem_close)(semaphore);
	}
	__libc_free(o);
	return munmap(semaphore, sizeof(struct named));
}

PUBLIC int sem_unlink(const char *name) {
	char object[NAME_MAX + 1];
	if (!options.shm) {
		return ORIGINAL(sem_unlink)(name);
	}
	if (object_name(object, name)) {
		return shm_unlink(object);
	}
	errno = errno == EINVAL ? ENOENT : errno;
	return -1;
}
