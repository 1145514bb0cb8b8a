/* A cluster of data format 5 cannot resize an allocation. There, an object is created by its first ftruncate, and until then only
 * the creating process knows its name. */
#pragma once
#include "shm_handle.h"

enum { NOT_OURS = 1 }; /* a result: the descriptor is not one of the library's, so libc should handle the call */

int format5_create(const char *name, int flags);
bool format5_unlink(const char *name);
int format5_first_size(int fd, off_t size); /* NOT_OURS if fd is not a descriptor of format5_create */
int format5_resize(const struct handle *h, off_t size, bool at_least);
int format5_clear(const struct handle *h);
