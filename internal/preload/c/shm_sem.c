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
	_Atomic uint64_t unused[3];
	_Atomic uint64_t state;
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
		errno = EINVAL;
		return false;
	}
	if (snprintf(object, NAME_MAX + 1, "sem.%s", name) > NAME_MAX) {
		errno = ENAMETOOLONG;
		return false;
	}
	return true;
}

/* initialize waits until a semaphore is ready. If its creator takes too long, a caller with O_CREAT takes its place. */
static bool initialize(struct named *s, bool created, bool may_create, unsigned value) {
	for (int waited = 0; s->state != READY; waited++) {
		uint64_t state = s->state;
		bool late = waited >= PATIENCE_MS;
		bool my_turn = late ? may_create : (created && state == EMPTY);
		if (state != READY && my_turn && atomic_compare_exchange_strong(&s->state, &state, CLAIMED)) {
			s->value = value;
			s->state = READY;
		} else if (late && !may_create) {
			errno = ENOENT;
			return false;
		} else {
			nap(1000);
		}
	}
	return true;
}

/* remember returns the process's mapping of a semaphore: an earlier one, or s. It returns NULL if it is out of memory. */
static struct named *remember(const struct handle *h, struct named *s) {
	struct opened *fresh = __libc_malloc(sizeof *fresh);
	sigset_t signals = lock_views();

	struct opened *o = opened;
	while (o && (o->address != h->address || o->token != h->token)) {
		o = o->next;
	}
	if (!o && fresh) {
		*fresh = (struct opened){.address = h->address, .token = h->token, .semaphore = s, .next = opened};
		opened = fresh;
		o = fresh;
		fresh = NULL;
	}

	struct named *kept = NULL;
	if (o) {
		o->count++;
		kept = o->semaphore;
	}

	unlock_views(&signals);
	__libc_free(fresh);
	return kept;
}

/* open_object opens the object of a semaphore, and finds out whether this call has created it. */
static int open_object(const char *object, int flags, mode_t mode, bool *created) {
	*created = false;
	if (!(flags & O_CREAT)) {
		return shm_open(object, O_RDWR, 0);
	}

	/* Another process may remove the name between the two calls. */
	int fd;
	do {
		fd = shm_open(object, O_RDWR | O_CREAT | O_EXCL, mode);
		*created = fd >= 0;
		if (fd < 0 && errno == EEXIST && !(flags & O_EXCL)) {
			fd = shm_open(object, O_RDWR, 0);
		}
	} while (fd < 0 && errno == ENOENT);
	return fd;
}

/* map_object maps the object of a semaphore, after giving it a size if its creator has not yet. */
static struct named *map_object(int fd, struct handle *h) {
	struct stat file;
	if (fstat(fd, &file) != 0) {
		return MAP_FAILED;
	}
	if (file.st_size < (off_t)sizeof(struct named) && ftruncate(fd, sizeof(struct named)) != 0) {
		return MAP_FAILED;
	}
	if (!is_handle(fd, h)) {
		return MAP_FAILED;
	}
	return mmap(NULL, sizeof(struct named), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
}

static sem_t *open_named(const char *object, int flags, mode_t mode, unsigned value) {
	bool created;
	int fd = open_object(object, flags, mode, &created);
	if (fd < 0) {
		return SEM_FAILED;
	}

	struct handle h = {0};
	struct named *s = map_object(fd, &h);
	struct named *kept = NULL;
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
	mode_t mode = 0;
	unsigned value = 0;
	if (flags & O_CREAT) {
		va_list args;
		va_start(args, flags);
		mode = va_arg(args, mode_t);
		value = va_arg(args, unsigned);
		va_end(args);
	}
	if (!options.shm) {
		return ORIGINAL(sem_open)(name, flags, mode, value);
	}

	if (value > SEM_VALUE_MAX) {
		errno = EINVAL;
		return SEM_FAILED;
	}
	char object[NAME_MAX + 1];
	if (!object_name(object, name)) {
		return SEM_FAILED;
	}
	return open_named(object, flags, mode, value);
}

PUBLIC int sem_close(sem_t *semaphore) {
	sigset_t signals = lock_views();
	struct opened **link = &opened;
	while (*link && (sem_t *)(*link)->semaphore != semaphore) {
		link = &(*link)->next;
	}
	struct opened *o = *link;
	if (o) {
		o->count--;
	}
	bool last = o && o->count == 0;
	if (last) {
		*link = o->next;
	}
	unlock_views(&signals);

	if (!o) {
		return ORIGINAL(sem_close)(semaphore);
	}
	if (!last) {
		return 0;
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
	if (errno == EINVAL) {
		errno = ENOENT;
	}
	return -1;
}
