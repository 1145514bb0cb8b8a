/* Shared memory in a dmalloc cluster, mapped at the same address on every node.
 *
 *     dmalloc preload --header > dmalloc.h
 *     cc -I. prog.c $(dmalloc preload)
 *     dmalloc run --node 1 -- ./a.out
 *
 * Loads, stores and atomics behave as they do between threads. So do pthread mutexes, condition variables, read-write locks and
 * barriers, and POSIX semaphores, if they are stored in shared memory.
 * On failure, a function returns -1 or NULL and sets errno, and dm_error returns a message. */
#ifndef DMALLOC_H
#define DMALLOC_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { DM_READ = 0, DM_WRITE = 1, DM_CREATE = 4, DM_EXCL = 8 };

/* The number of this process among those that `dmalloc run -n` has started, from 0, and how many there are. */
int dm_rank(void);
int dm_ranks(void);

/* Like malloc and its relatives, for a heap that all ranks share. A pointer is valid in every rank, and any rank may free it. The
 * heap is freed when all ranks have exited. A double free, or a pointer from elsewhere, aborts the program. */
void *dm_malloc(size_t size);
void *dm_calloc(size_t count, size_t size);
void *dm_realloc(void *p, size_t size);
void dm_free(void *p);

/* Returns the same block in every rank. The first call creates it, filled with zeros; a later call cannot ask for more. */
void *dm_root(size_t size);

/* Maps a shared memory by name, or an allocation by address, such as "0x500000001000". It must be at least size bytes long.
 * DM_CREATE creates a zero-filled memory if none exists; with DM_EXCL, the call fails if one does. Children
 * inherit the mapping. */
void *dm_open(const char *name, size_t size, int flags);
int dm_close(void *p);
size_t dm_size(const void *p);

/* Removes a name. The memory is freed when its last program detaches. */
int dm_unlink(const char *name);

/* dm_get fetches a range of pages in one round trip, and dm_put ends the thread's use of them. With userfaultfd, both are
 * optional. Without it, access memory only between the two calls, for at most one second; a later dm_put fails with ESTALE and
 * stores nothing. */
int dm_get(const void *p, size_t size, int mode);
int dm_put(const void *p, size_t size);

/* Like dm_get, but pins the pages on this node until dm_put, for at most one second. O_DIRECT and RDMA require this. */
int dm_pin(const void *p, size_t size, int mode);

/* Waits until a majority of the owners have the range on disk. */
int dm_sync(const void *p, size_t size);

/* Returns 0 if no other node has taken over this machine's pages. Call it before you report your writes to an external system. */
int dm_fence(void);

/* If *word equals value, sleeps until dm_wake, or fails with ETIMEDOUT after milliseconds (-1 for no limit). Like a futex, it may
 * wake spuriously. dm_wake wakes up to count waiters on each node. In all functions, EOWNERDEAD means that the page was lost. */
int dm_wait(const uint32_t *word, uint32_t value, int milliseconds);
int dm_wake(const uint32_t *word, int count);

/* Accepts the older, surviving contents of the lost pages in the shared memory that contains p. */
int dm_accept(const void *p);

/* Initialize both types to zero. A lock stays locked if its holder dies. */
typedef struct {
	uint32_t state;
} dm_lock_t;
typedef struct {
	uint32_t arrived, round;
} dm_barrier_t;

int dm_lock(dm_lock_t *lock);
int dm_unlock(dm_lock_t *lock);
int dm_barrier(dm_barrier_t *barrier, uint32_t parties);

/* Returns the error message of this thread's last failed call. */
const char *dm_error(void);

#ifdef __cplusplus
}
#endif
#endif
