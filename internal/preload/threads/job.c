/* Joins this process to its job, and has the basic services that job.h describes. */
#include "job.h"
#include "arenas.h"
#include "ctlsock.h"
#include "descriptors.h"
#include "ranks.h"
#include "waiting.h"

#include <stdarg.h>

enum { CANNOT_RUN = 126 }; /* the exit status after a refusal */

/* The linker defines these around the section of the SHARED variables. */
extern char __start_shared[] __attribute__((visibility("hidden")));
extern char __stop_shared[] __attribute__((visibility("hidden")));

/* Only the library of plain `dmalloc run` defines this symbol, so it is NULL unless that library is loaded too. */
extern char other_library[] __asm__("dm_fence") __attribute__((weak, visibility("default")));

int rank;
int ranks;

static void print_message(const char *prefix, const char *format, va_list arguments) {
	char text[640];
	vsnprintf(text, sizeof text, format, arguments);
	int copy = own_fd(STANDARD_ERROR);
	print_line(copy >= 0 ? copy : STDERR_FILENO, "%s%s", prefix, text);
}

void job_print(const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	print_message("", format, arguments);
	va_end(arguments);
}

void refuse(const char *format, ...) {
	static _Atomic bool refusing;
	set_exact_mask(ALL_SIGNALS);

	/* Only the first thread prints its reason. The others wait for it to end the process. */
	while (atomic_exchange(&refusing, true)) {
		raw(SYS_pause, 0);
	}

	va_list arguments;
	va_start(arguments, format);
	print_message("cannot run this program with --threads: ", format, arguments);
	va_end(arguments);

	for (;;) {
		raw(SYS_exit_group, CANNOT_RUN);
	}
}

/* check_loading refuses to run unless the launcher has loaded this library, and the loader has put it at its address. */
static void check_loading(void) {
	if (!getenv("DMALLOC_HEAP") || ranks > MAX_RANKS) {
		refuse("only `dmalloc run -n N --threads` can load this library");
	}

	uintptr_t own_variable = (uintptr_t)&rank;
	if (own_variable - LIBRARY > LIBRARY_SPAN) {
		refuse("the loader did not place dmalloc's library at %p", (void *)LIBRARY);
	}

	if (other_library) {
		refuse(
			"it is linked with dmalloc's library, or has it in LD_PRELOAD; run a program that uses dmalloc.h without --threads");
	}
}

static void map_heap(void) {
	if (ctl_find() != 0) {
		refuse("%s", last_error());
	}
	if (line_open() < 0) {
		refuse("%s", last_error());
	}

	/* All buffers of the program are in the heap, so the page faults of system calls must be served too. */
	arenas_start();
	if (user_faults_only) {
		refuse("%s", why_user_faults_only);
	}
}

/* share_variables maps the heap's root block, which is the same in every rank, over the SHARED variables. */
static void share_variables(void) {
	size_t size = (size_t)(__stop_shared - __start_shared);
	char *root = shared_root(size);
	if (!root) {
		refuse("%s", last_error());
	}
	alias(__start_shared, root, size);
}

void job_start(void) {
	rank = rank_number();
	ranks = rank_count();

	/* The program may close or redirect its own standard error. */
	own_keep(STANDARD_ERROR, fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));

	check_loading();
	map_heap();
	share_variables();
}

void alias(char *start, const char *copy, size_t size) {
	const struct arena *arena = arena_of((uintptr_t)copy);
	struct view view = {
		.address = arena->address,
		.token = arena->token,
		.start = start,
		.offset = (size_t)(copy - arena->base),
		.length = size,
		.prot = PROT_READ | PROT_WRITE,
	};
	if (view_mmap(view, MAP_FIXED) == MAP_FAILED) {
		refuse("%s", last_error());
	}
}

void sleep_on(_Atomic uint32_t *word, uint32_t value, int64_t nanoseconds) {
	struct object object;
	if (!is_shared((void *)word, &object)) {
		long microseconds = (nanoseconds ?: SECOND) / 1000;
		futex_wait(word, value, microseconds);
		return;
	}

	/* The ticket is taken before the word is read, so a wake-up between the two is not lost. */
	uint32_t ticket;
	_Atomic uint32_t *bucket = object_arm(&object, &ticket);
	if (*word == value) {
		object_sleep(&object, bucket, ticket, &(struct limit){.pause = nanoseconds});
	}
}

void store_and_wake(_Atomic uint32_t *word, uint32_t value) {
	struct object object;
	bool shared = is_shared((void *)word, &object);

	*word = value;
	if (shared) {
		object_wake(&object, true);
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
