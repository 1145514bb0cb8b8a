/* When a thread exits, the kernel writes to its control block and to its robust mutexes, and does not wait for a page that is away.
 * A thread that joins it or needs such a mutex would hang. These pages are therefore locked if they are in a heap that may be paged. */
#include "chunks.h"
#include "evict.h"
#include "options.h"

FIND_ORIGINAL(pthread_attr_setstack)
FIND_ORIGINAL(pthread_mutex_init)

static void keep_here(const char *p, size_t size) {
	if (in_heap(p) && (options.keep || paging))
		raw(SYS_mlock, p, size);
}

PUBLIC int API(pthread_attr_setstack)(pthread_attr_t *attributes, void *stack, size_t size) {
	if (size >= 2 * PAGE) /* the control block is at the top */
		keep_here((char *)stack + size - 2 * PAGE, 2 * PAGE);
	return ORIGINAL(pthread_attr_setstack)(attributes, stack, size);
}

PUBLIC int API(pthread_mutex_init)(pthread_mutex_t *mutex, const pthread_mutexattr_t *attributes) {
	int robust;
	if (attributes && pthread_mutexattr_getrobust(attributes, &robust) == 0 && robust == PTHREAD_MUTEX_ROBUST)
		keep_here((char *)mutex, sizeof *mutex);
	return ORIGINAL(pthread_mutex_init)(mutex, attributes);
}
