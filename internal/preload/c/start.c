/* Initializes the library when a process starts. */
#include "allocator.h"
#include "apart.h"
#include "arenas.h"
#include "chunks.h"
#include "ctlsock.h"
#include "fork.h"
#include "options.h"
#include "pager.h"

/* A program may also be linked with the library of another version. Only the first in the loader's order starts. */
static bool is_shadowed(void) {
	Dl_info first;
	Dl_info own;
	if (!dladdr(dlsym(RTLD_DEFAULT, "dm_open"), &first) || !dladdr(&options, &own)) {
		return false;
	}
	return first.dli_fbase != own.dli_fbase;
}

static __attribute__((constructor)) void start(void) {
	int error = errno;
	if (is_shadowed()) {
		return;
	}

	const char *text = secure_getenv("DMALLOC");
	if (text && !strchr(text, '/')) { /* scripts also keep the path of the command in a variable of this name */
		read_options(text);
	}

	fork_start();
	ranks_apart();
	if (ctl_find() != 0 || heap_start() != 0) {
		print_line(STDERR_FILENO, "falling back to ordinary memory: %s", last_error());
	} else {
		line_open();
		pager_announce();
		has_heap = true;
		malloc_start();
	}

	arenas_start();
	errno = error;
}

/* A library that is loaded with RTLD_DEEPBIND calls libc's free directly, which cannot be intercepted. The call at the end must
 * be a tail call, because dlopen searches the RUNPATH of the object that it returns to. */
PUBLIC void *API(dlopen)(const char *path, int flags) {
	static void *(*_Atomic next)(const char *, int);
	static _Atomic bool warned;
	if (!next) {
		next = (void *(*)(const char *, int))dlsym(RTLD_NEXT, "dlopen");
	}

	bool bypasses_heap = (flags & RTLD_DEEPBIND) && has_heap && path;
	if (bypasses_heap && !atomic_exchange(&warned, true)) {
		print_line(STDERR_FILENO,
		           "%.200s is loaded with RTLD_DEEPBIND, which bypasses dmalloc's allocator; the program will crash "
		           "if that library frees or reallocates memory that the program allocated",
		           path);
	}
	TAIL_CALL return next(path, flags);
}
