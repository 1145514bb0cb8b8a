/* The buffers of a forwarded system call that travel in its request or its reply. The other rank's kernel reaches all other
 * buffers through shared memory, which gives the same result, but moves their pages. */
#pragma once
#include "job.h"

enum {
	MAX_INPUTS = 2,
	MAX_COPIED = 128 << 10, /* bytes in each direction */
};

struct buffer {
	uint32_t argument; /* the index of the argument that points to it */
	uint32_t size;     /* 0 if there is no such buffer */
};

struct buffers {
	struct buffer inputs[MAX_INPUTS]; /* the call reads these */
	struct buffer output;             /* it writes this one if it succeeds */
	bool result_is_length;            /* it writes only as many bytes as it returns */
};

/* buffers_of returns the buffers that can be copied for a call. It leaves out one that is too large, and a path or an output that
 * is not accessible, so that the kernel fails as it would natively. The caller detects other bad inputs when it sends them. */
struct buffers buffers_of(long number, const long args[6]);

/* output_length returns how many bytes of its output a call has written. */
size_t output_length(const struct buffers *buffers, long result);

/* path_size includes the terminator. It returns 0 for a path that is not readable, or too long. */
size_t path_size(const char *path);
