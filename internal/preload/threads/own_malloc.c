/* Private replacements for the C library's allocator, for data that stays on this rank. own_calls.c says why they exist. Each
 * block is a mapping of its own, so they suit only rare allocations. */
#include "job.h"

/* A header precedes each block. */
struct block_header {
	_Alignas(16) size_t size;
};

static struct block_header *header_of(void *p) {
	return (struct block_header *)p - 1;
}

void *__libc_calloc(size_t count, size_t size) {
	struct block_header *header = private_alloc(sizeof *header + count * size);
	header->size = count * size;
	return header + 1;
}

void __libc_free(void *p) {
	if (p) {
		struct block_header *header = header_of(p);
		sys_munmap(header, sizeof *header + header->size);
	}
}

/* This realloc can only enlarge a block. */
void *__libc_realloc(void *p, size_t larger) {
	void *moved = __libc_calloc(1, larger);
	if (p) {
		memcpy(moved, p, header_of(p)->size);
	}
	__libc_free(p);
	return moved;
}
