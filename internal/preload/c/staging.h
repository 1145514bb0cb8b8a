/* An ordinary user's userfaultfd serves only the faults of user mode. A system call then fails with EFAULT if it touches a page
 * that is on another node, so the common ones go through a private buffer. */
#pragma once
#include "view.h"

#include <sys/uio.h>

/* has_shared_part reports whether a buffer, or the array itself, is in shared memory. */
bool has_shared_part(const struct iovec *parts, int count);
static inline bool needs_staging(const struct iovec *parts, int count) {
	return __builtin_expect(user_faults_only, 0) && has_shared_part(parts, count);
}

/* staged is preadv2 or pwritev2 through a private buffer. */
ssize_t staged(bool writing, int fd, const struct iovec *parts, int count, off_t offset, int flags);
