/* Shared memory of a dmalloc cluster, at the same address on every node.
 *
 *     dmalloc preload --header > dmalloc.h
 *     cc -I. prog.c $(dmalloc preload)
 *     dmalloc run --node 1 -- ./a.out
 *
 * Loads, stores and atomics work as between threads. Mutexes of pthread work within one node only: use dm_lock.
 * A call that fails returns -1 or NULL and sets errno, and dm_error says why. */
#ifndef DMALLOC_H
#define DMALLOC_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { DM_READ = 0, DM_WRITE = 1, DM_CREATE = 4, DM_EXCL = 8 };

/* Maps the memory with a name, or the allocation at an address such as "0x500000001000". It must have at least size bytes.
 * DM_CREATE makes it, full of zeros, if it is not there; DM_EXCL then refuses one that is. A child inherits the mapping. */
void *dm_open(const char *name, size_t size, int flags);
int dm_close(void *p);
size_t dm_size(const void *p);

/* Removes a name. The memory is freed when its last program has left. */
int dm_unlink(const char *name);

/* dm_get brings many pages in one trip, and dm_put says that the thread is done with them. With userfaultfd both are optional.
 * Without it, bytes can be touched only between the two, for one second at most: later dm_put fails with ESTALE and stores nothing. */
int dm_get(const void *p, size_t size, int mode);
int dm_put(const void *p, size_t size);

/* dm_get that keeps the pages on this node until dm_put, for one second at most. O_DIRECT and RDMA need that. */
int dm_pin(const void *p, size_t size, int mode);

/* Returns when a majority has the bytes on disk. */
int dm_sync(const void *p, size_t size);

/* 0: nobody has taken over what this machine holds. Ask before you tell the outside world of what you have written. */
int dm_fence(void);

/* Sleeps if *word is value, until dm_wake or for milliseconds (-1: no limit; then ETIMEDOUT). Like a futex it may return early.
 * EOWNERDEAD, here and elsewhere, means that the page is lost. dm_wake wakes up to count sleepers on each node. */
int dm_wait(const uint32_t *word, uint32_t value, int milliseconds);
int dm_wake(const uint32_t *word, int count);

/* Lets the lost pages of p's memory go on with the older bytes that are left of them. */
int dm_accept(const void *p);

/* Both begin as zeros. A lock stays locked if its holder dies. */
typedef struct { uint32_t state; } dm_lock_t;
typedef struct { uint32_t arrived, round; } dm_barrier_t;

int dm_lock(dm_lock_t *lock);
int dm_unlock(dm_lock_t *lock);
int dm_barrier(dm_barrier_t *barrier, uint32_t parties);

/* Why this thread's last call has failed. */
const char *dm_error(void);

#ifdef __cplusplus
}
#endif
#endif
