/* The start of a process. */
#include "heap.h"

#include <ctype.h>
#include <dlfcn.h>

struct options options;
bool has_heap;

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
	fork_start();
	if (door_find() || heap_start()) {
		say(STDERR_FILENO, "falling back to ordinary memory: %s", failure());
	} else {
		line_open();
		pager_announce();
		has_heap = true;
		malloc_start();
	}
	errno = error;
}

/* A library that is loaded with RTLD_DEEPBIND calls libc's free directly, which cannot be intercepted. The call at the end must be a
 * tail call, because dlopen searches the RUNPATH of the object that it returns to. */
PUBLIC void *API(dlopen)(const char *path, int flags) {
	static void *(*_Atomic next)(const char *, int);
	static _Atomic bool said;
	if (!next)
		next = (void *(*)(const char *, int))dlsym(RTLD_NEXT, "dlopen");
	if (flags & RTLD_DEEPBIND && has_heap && path && !atomic_exchange(&said, true))
		say(STDERR_FILENO, "%.200s is loaded with RTLD_DEEPBIND, which bypasses dmalloc's allocator; the program will crash if that library frees or reallocates memory that the program allocated", path);
	return next(path, flags);
}
