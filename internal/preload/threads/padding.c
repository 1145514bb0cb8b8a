/* A program often allocates one small block for each of its threads, such as a counter or the header of a private buffer. These
 * blocks would be neighbors, and their page would move at each update (false sharing).
 *
 * Such blocks are rare: they are the first few that one call in the program allocates with one size. The blocks of a list or a
 * tree are many, and gain from sharing pages. So only the first few blocks of each call and size are padded.
 *
 * Each rank counts for itself. Two threads that pass a limit together only pad one block more. */
#include "padding.h"
#include "job.h"

enum {
	COUNTER_BITS = 16,
	FIRST_FEW = 8,        /* blocks for each call and size, or two for each rank if that is more */
	MAX_PADDED = 8192,    /* blocks in all, so the padding is at most 32 MiB */
	OWN_PAGES = 28 << 10, /* a larger block has pages of its own anyway */
};

static _Atomic uint16_t counters[1 << COUNTER_BITS];
static _Atomic unsigned total;

/* counter_of uses Fibonacci hashing. Calls that collide share a counter. */
static _Atomic uint16_t *counter_of(size_t size, const void *site) {
	uint64_t key = (uintptr_t)site + (size << 24);
	return &counters[key * 0x9e3779b97f4a7c15 >> (64 - COUNTER_BITS)];
}

size_t padded(size_t size, const void *site) {
	if (size > OWN_PAGES || ranks < 2 || total >= MAX_PADDED) {
		return size;
	}

	_Atomic uint16_t *counter = counter_of(size, site);
	if (*counter >= FIRST_FEW && *counter >= 2 * ranks) {
		return size;
	}
	(*counter)++;
	total++;
	return ROUND(size ?: 1, PAGE);
}
