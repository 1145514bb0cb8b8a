/* The fork handlers, and the replacements for the functions that would otherwise copy the process without them. */
#include "fork.h"
#include "allocator.h"
#include "api.h"
#include "arenas.h"
#include "board.h"
#include "chunks.h"
#include "condition.h"
#include "pager.h"
#include "shared_malloc.h"
#include "view.h"

#include <sched.h>
#include <stdarg.h>
#include <sys/single_threaded.h>

/* libc's lock of its list of streams. */
void _IO_list_lock(void);
void _IO_list_unlock(void);
void _IO_list_resetlock(void);

static __thread __attribute__((tls_model("initial-exec"))) struct {
	sigset_t signals;
	bool streams, allocator; /* the locks that the handlers hold */
} forking;

/* A fork may come from a signal handler that has interrupted the holder of a lock. As in libc's own allocator, the child can then
 * use the heap only if the program has a single thread. */
static void prepare(bool may_wait, const char *child_stack) {
	int error = errno;
	sigset_t all;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &forking.signals);
	may_wait &= !__libc_single_threaded && !locks_held;

	/* fork takes this lock after all handlers. Its holder may wait for a stream whose user waits for malloc. */
	forking.streams = may_wait;
	if (forking.streams) {
		_IO_list_lock();
	}

	views_before_fork();
	forking.allocator = may_wait && has_heap;
	if (forking.allocator) {
		malloc_lock();
	}
	if (has_heap) {
		pager_before_fork(child_stack);
	}
	errno = error;
}

static void finish(void (*unlock_streams)(void)) {
	if (forking.allocator) {
		malloc_unlock();
	}
	if (forking.streams) {
		unlock_streams();
	}
	pthread_sigmask(SIG_SETMASK, &forking.signals, NULL);
}

static void in_parent(void) {
	int error = errno;
	if (has_heap) {
		pager_in_parent();
	}
	views_in_parent();
	finish(_IO_list_unlock);
	errno = error;
}

static void start_child(bool shares_files) {
	int error = errno;
	if (has_heap) {
		pager_in_child(shares_files);
	}
	views_in_child(shares_files);
	if (!shares_files) {
		pins_in_child();
	}
	board_in_child();
	conditions_in_child();
	arenas_in_child();
	shared_malloc_in_child();
	finish(_IO_list_resetlock);
	errno = error;
}

static void before_fork(void) {
	prepare(true, NULL);
}

static void in_child(void) {
	start_child(false);
}

typedef int registrar(void (*)(void), void (*)(void), void (*)(void), void *);
static registrar *libc_register;
static pid_t (*libc_Fork)(void);

static void register_handlers(void) {
	libc_Fork = (pid_t(*)(void))dlsym(RTLD_NEXT, "_Fork");
	libc_register = (registrar *)dlsym(RTLD_NEXT, "__register_atfork");
	libc_register(before_fork, in_parent, in_child, NULL);
}

void fork_start(void) {
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	pthread_once(&once, register_handlers);
}

/* This is pthread_atfork. Our handlers are registered first, so all others can use the heap. */
PUBLIC int __register_atfork(void (*before)(void), void (*parent)(void), void (*child)(void), void *object) {
	fork_start();
	return libc_register(before, parent, child, object);
}

PUBLIC pid_t _Fork(void) {
	fork_start();
	prepare(false, NULL);
	pid_t pid = libc_Fork();
	if (pid == 0) {
		in_child();
	} else {
		in_parent();
	}
	return pid;
}

/* The arguments of clone that its child needs. */
struct cloned {
	int (*run)(void *);
	int flags;
	void *argument;
};

static int in_clone(void *cloned) {
	struct cloned c = *(struct cloned *)cloned;
	start_child(c.flags & CLONE_FILES);
	return c.run(c.argument);
}

PUBLIC int API(clone)(int (*run)(void *), void *stack, int flags, void *argument, ...) {
	int __clone(int (*)(void *), void *, int, void *, ...);
	va_list more;
	va_start(more, argument);
	void *parent_id = va_arg(more, void *);
	void *tls = va_arg(more, void *);
	void *child_id = va_arg(more, void *);
	va_end(more);

	/* The handlers are for a child that gets a copy of the memory, and keeps this thread's thread-local storage. */
	if ((flags & (CLONE_VM | CLONE_SETTLS)) || !run) {
		return __clone(run, stack, flags, argument, parent_id, tls, child_id);
	}

	prepare(false, stack);
	struct cloned cloned = {.run = run, .flags = flags, .argument = argument};
	int pid = __clone(in_clone, stack, flags, &cloned, parent_id, tls, child_id);
	in_parent();
	return pid;
}
