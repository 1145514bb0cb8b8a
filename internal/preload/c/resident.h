/* When a thread exits, the kernel writes to its control block and to its robust mutexes, and does not wait for a page that is
 * away. A thread that joins it or needs such a mutex would hang. The evictor therefore skips these pages until they are freed. */
#pragma once
#include "base.h"

void keep_resident(const void *p, size_t size);
