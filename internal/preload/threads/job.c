#include "job.h"
#include "arenas.h"
#include "ctlsock.h"
#include "ranks.h"
#include "waiting.h"

#include <stdarg.h>

enum { CANNOT_RUN = 126 };

extern char __start_shared[] __attribute__((visibility("hidden"))), __stop_shared[] __attribute__((visibility("hidden")));

/* Only the library of plain `dmalloc run` defines this. */
extern char other_library[] __asm__("dm_fence") __attribute__((weak, visibility("default")));

int rank, ranks;

static int messages = STDERR_FILENO;

static void print_list(const char *prefix, const char *format, va_list arguments) {
	char text[640];
	vsnprintf(text, sizeof text, format, arguments);
	print_line(messages, "%s%s", prefix, text);
}

void job_print(const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	print_list("", format, arguments);
	va_end(arguments);
}

void refuse(const char *format, ...) {
	static _Atomic bool refusing;
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){~0ULL}, NULL, sizeof(uint64_t));
	while (atomic_exchange(&refusing, true)) {
		raw(SYS_pause, 0);
	}
	va_list arguments;
	va_start(arguments, format);
	print_list("cannot run this program with --threads: ", format, arguments);
	va_end(arguments);
	for (;;) {
		raw(SYS_exit_group, CANNOT_RUN);
	}
}

void job_start(void) {
	rank = rank_number();
	ranks = rank_count();
	int copy = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, HIGH); /* the program may close or redirect its own */
	messages = copy < 0 ? messages : copy;
	if (!getenv("DMALLOC_HEAP") || ranks > MAX_RANKS) {
		refuse("only `dmalloc run -n N --threads` can load this library");
	}
	if ((uintptr_t)&rank - LIBRARY > LIBRARY_SPAN) {
		refuse("the loader did not place dmalloc's library at %p", (void *)LIBRARY);
	}
	if (other_library) {
		refuse(
			"it is linked with dmalloc's library, or has it in LD_PRELOAD; run a program that uses dmalloc.h without --threads");
	}
	if (ctl_find() || line_open() < 0) {
		refuse("%s", last_error());
	}
	arenas_start();
	if (user_faults_only) {
		refuse("%s", why_user_faults_only);
	}
	size_t size = (size_t)(__stop_shared - __start_shared);
	char *root = shared_root(size);
	if (!root) {
		refuse("%s", last_error());
	}
	alias(__start_shared, root, size);
}

void alias(char *start, const char *copy, size_t size) {
	const struct arena *a = arena_of((uintptr_t)copy);
	struct view v = {.address = (uintptr_t)a->base,
	                 .token = a->token,
	                 .start = start,
	                 .offset = (size_t)(copy - a->base),
	                 .length = size,
	                 .prot = PROT_READ | PROT_WRITE};
	if (view_mmap(v, MAP_FIXED) == MAP_FAILED) {
		refuse("%s", last_error());
	}
}

void sleep_on(_Atomic uint32_t *word, uint32_t value, int64_t nanoseconds) {
	struct object o;
	if (!is_shared((void *)word, &o)) {
		futex_wait(word, value, (nanoseconds ?: SECOND) / 1000);
		return;
	}
	uint32_t ticket;
	_Atomic uint32_t *bucket = object_arm(&o, &ticket);
	if (*word == value) {
		object_sleep(&o, bucket, ticket, &(struct limit){.pause = nanoseconds});
	}
}

void store_and_wake(_Atomic uint32_t *word, uint32_t value) {
	struct object o;
	bool shared = is_shared((void *)word, &o);
	*word = value;
	if (shared) {
		object_wake(&o, true);
	} else {
		futex_wake(word);
	}
}

void *private_alloc(size_t size) {
	void *p = sys_mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (p == MAP_FAILED) {
		refuse("rank %d is out of memory or of mappings", rank);
	}
	return p;
}
