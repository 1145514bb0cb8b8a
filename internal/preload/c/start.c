/* The start of a process, and of its children. */
#include "heap.h"
#include "view.h"

#include <ctype.h>
#include <dlfcn.h>
#include <signal.h>

struct options options;

static bool has_heap;
static sigset_t signals; /* of the thread that forks */

/* Signals wait until the child has its memory. */
static void before_fork(void) {
	int error = errno;
	sigset_t all, before;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	pthread_mutex_lock(&views_lock);
	signals = before;
	if (has_heap) {
		malloc_lock();
		pager_before_fork();
	}
	errno = error;
}

static void after_fork(void (*pager)(void)) {
	int error = errno;
	sigset_t before = signals;
	if (has_heap) {
		pager();
		malloc_unlock();
	}
	pthread_mutex_unlock(&views_lock);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	errno = error;
}

static void in_parent(void) { after_fork(pager_in_parent); }

static void in_child(void) {
	views_in_child();
	holds_in_child();
	after_fork(pager_in_child);
}

typedef int registrar(void (*)(void), void (*)(void), void (*)(void), void *);
static registrar *libc_register;
static pthread_once_t registered = PTHREAD_ONCE_INIT;

static void register_ours(void) {
	libc_register = (registrar *)dlsym(RTLD_NEXT, "__register_atfork");
	libc_register(before_fork, in_parent, in_child, NULL);
}

/* This is pthread_atfork. Ours are registered first, so the handlers of all others can use the heap. */
PUBLIC int __register_atfork(void (*prepare)(void), void (*parent)(void), void (*child)(void), void *object) {
	pthread_once(&registered, register_ours);
	return libc_register(prepare, parent, child, object);
}

/* read_size reads 4096, 512k, 512MiB or 2GB; 0 if it is none. */
static size_t read_size(const char *text) {
	static const char units[] = "kmgt";
	char *unit;
	size_t size = strtoull(text, &unit, 10);
	const char *power = *unit ? strchr(units, tolower((unsigned char)*unit)) : NULL;
	unsigned shift = power ? 10 * (unsigned)(power - units + 1) : 0;
	unit += power != NULL;
	bool whole = isdigit((unsigned char)*text) && (!*unit || strcasecmp(unit, "b") == 0 || (power && strcasecmp(unit, "ib") == 0));
	return whole && size <= SIZE_MAX >> shift ? size << shift : 0;
}

/* A misspelt shm would give two memories under one name, so the program does not start. */
static void read_options(const char *text) {
	char words[256], *rest;
	bool good = snprintf(words, sizeof words, "%s", text) < (int)sizeof words;
	for (char *word = strtok_r(words, ", \r", &rest); word && good; word = strtok_r(NULL, ", \r", &rest))
		if (strcmp(word, "shm") == 0)
			options.shm = true;
		else
			good = strncmp(word, "keep=", 5) == 0 && (options.keep = read_size(word + 5));
	if (good)
		return;
	say(STDERR_FILENO, "invalid DMALLOC variable: expected keep=SIZE, shm or both, as in DMALLOC=keep=512MiB,shm");
	_exit(2);
}

static __attribute__((constructor)) void start(void) {
	int error = errno;
	Dl_info first, own; /* a program may be linked with the library of another version, too */
	if (dladdr(dlsym(RTLD_DEFAULT, "dm_open"), &first) && dladdr(&options, &own) && first.dli_fbase != own.dli_fbase)
		return;
	const char *text = secure_getenv("DMALLOC");
	if (text && !strchr(text, '/')) /* scripts also keep the path of the command in a variable of this name */
		read_options(text);
	pthread_once(&registered, register_ours);
	if (door_find() || heap_start()) {
		say(STDERR_FILENO, "falling back to ordinary memory: %s", failure());
	} else {
		pager_announce();
		has_heap = true;
		malloc_start();
	}
	errno = error;
}
