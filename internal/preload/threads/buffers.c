/* Describes the buffers of the common system calls. A call belongs here only if its buffers contain no pointers, and the kernel
 * is done with them when it returns. */
#include "buffers.h"

#include <limits.h>
#include <sys/resource.h>
#include <sys/statfs.h>

enum { POPULATE_READ = 22, POPULATE_WRITE = 23 }; /* advice for madvise, which older headers lack */

enum kind { NO_BUFFER, A_PATH, A_STRUCTURE, SOME_BYTES };

struct shape {
	uint8_t kind;
	uint8_t argument; /* counted from 0 */
	uint16_t size;    /* of a structure */
};

#define PATH(argument) {A_PATH, argument, 0}
#define STRUCTURE(argument, type) {A_STRUCTURE, argument, sizeof(type)}
#define BYTES(argument) {SOME_BYTES, argument, 0} /* the next argument is their number */

static const struct description {
	struct shape in[MAX_INPUTS];
	struct shape out;
} descriptions[] = {
	/* Files. */
	[SYS_open] = {.in = {PATH(0)}},
	[SYS_openat] = {.in = {PATH(1)}},
	[SYS_creat] = {.in = {PATH(0)}},
	[SYS_read] = {.out = BYTES(1)},
	[SYS_pread64] = {.out = BYTES(1)},
	[SYS_write] = {.in = {BYTES(1)}},
	[SYS_pwrite64] = {.in = {BYTES(1)}},
	[SYS_pipe] = {.out = STRUCTURE(0, int[2])},
	[SYS_pipe2] = {.out = STRUCTURE(0, int[2])},

	/* Attributes. */
	[SYS_stat] = {.in = {PATH(0)}, .out = STRUCTURE(1, struct stat)},
	[SYS_lstat] = {.in = {PATH(0)}, .out = STRUCTURE(1, struct stat)},
	[SYS_fstat] = {.out = STRUCTURE(1, struct stat)},
	[SYS_newfstatat] = {.in = {PATH(1)}, .out = STRUCTURE(2, struct stat)},
	[SYS_statx] = {.in = {PATH(1)}, .out = STRUCTURE(4, struct statx)},
	[SYS_statfs] = {.in = {PATH(0)}, .out = STRUCTURE(1, struct statfs)},
	[SYS_fstatfs] = {.out = STRUCTURE(1, struct statfs)},
	[SYS_access] = {.in = {PATH(0)}},
	[SYS_faccessat] = {.in = {PATH(1)}},
	[SYS_chmod] = {.in = {PATH(0)}},
	[SYS_fchmodat] = {.in = {PATH(1)}},

	/* Names. */
	[SYS_getdents64] = {.out = BYTES(1)},
	[SYS_getcwd] = {.out = BYTES(0)},
	[SYS_readlink] = {.in = {PATH(0)}, .out = BYTES(1)},
	[SYS_readlinkat] = {.in = {PATH(1)}, .out = BYTES(2)},
	[SYS_mkdir] = {.in = {PATH(0)}},
	[SYS_mkdirat] = {.in = {PATH(1)}},
	[SYS_rmdir] = {.in = {PATH(0)}},
	[SYS_unlink] = {.in = {PATH(0)}},
	[SYS_unlinkat] = {.in = {PATH(1)}},
	[SYS_rename] = {.in = {PATH(0), PATH(1)}},
	[SYS_renameat] = {.in = {PATH(1), PATH(3)}},
	[SYS_renameat2] = {.in = {PATH(1), PATH(3)}},

	/* Processor time. */
	[SYS_clock_gettime] = {.out = STRUCTURE(1, struct timespec)},
	[SYS_getrusage] = {.out = STRUCTURE(1, struct rusage)},
};

/* is_accessible fetches the pages of a range as an access would, but reports a bad address instead of raising a signal. */
static bool is_accessible(uintptr_t start, size_t size, int advice) {
	uintptr_t page = ROUND_DOWN(start, PAGE);
	return raw(SYS_madvise, page, start - page + size, advice) == 0;
}

size_t path_size(const char *path) {
	size_t size = 0;
	while (size < PATH_MAX) {
		const char *next = path + size;
		if (!is_accessible((uintptr_t)next, 1, POPULATE_READ)) {
			return 0;
		}

		size_t rest_of_page = PAGE - (uintptr_t)next % PAGE;
		size_t length = strnlen(next, rest_of_page);
		if (length < rest_of_page) {
			return size + length + 1;
		}
		size += rest_of_page;
	}
	return 0;
}

static struct buffer buffer_of(struct shape shape, const long args[6]) {
	const char *start = (char *)args[shape.argument];
	if (shape.kind == NO_BUFFER || !start) {
		return (struct buffer){0};
	}

	size_t size = shape.size;
	if (shape.kind == A_PATH) {
		size = path_size(start);
	} else if (shape.kind == SOME_BYTES) {
		size = (size_t)args[shape.argument + 1];
	}
	return (struct buffer){.argument = shape.argument, .size = size <= MAX_COPIED ? (uint32_t)size : 0};
}

struct buffers buffers_of(long number, const long args[6]) {
	if ((size_t)number >= COUNT(descriptions)) {
		return (struct buffers){0};
	}

	const struct description *description = &descriptions[number];
	struct buffers buffers = {
		.output = buffer_of(description->out, args),
		.result_is_length = description->out.kind == SOME_BYTES,
	};
	for (int i = 0; i < MAX_INPUTS; i++) {
		buffers.inputs[i] = buffer_of(description->in[i], args);
	}

	/* The output is checked before the call. Afterwards it would be too late, because a read has then consumed its data. */
	struct buffer *output = &buffers.output;
	if (output->size > 0 && !is_accessible((uintptr_t)args[output->argument], output->size, POPULATE_WRITE)) {
		output->size = 0;
	}
	return buffers;
}

size_t output_length(const struct buffers *buffers, long result) {
	if (result < 0) {
		return 0;
	}
	return buffers->result_is_length ? least((size_t)result, buffers->output.size) : buffers->output.size;
}
