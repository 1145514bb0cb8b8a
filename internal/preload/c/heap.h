/* The private heap: ordinary memory of the program at the cluster's addresses, so fork copies it as it does any other.
 *
 *     allocator.c  size classes, a cache for each thread
 *     heap.c       runs of chunks
 *     pager.c      address space; starts and stops paging
 *
 * Locks are taken in this order. Serving a fault needs none of them, and all metadata is stored outside the heap. */
#pragma once
#include "chunks.h"

extern pthread_mutex_t heap_lock;

/* Lengths and alignments are in chunks. */
uint32_t heap_alloc(size_t length, size_t align, bool zeroed); /* returns the first chunk, or 0 if the heap is full */
void heap_free(uint32_t first);
bool heap_resize(uint32_t first, size_t length); /* in place; false if the block would have to move */
