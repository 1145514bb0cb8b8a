/* malloc and its variants: size classes, with a cache for each thread. */
#pragma once
#include "base.h"

void malloc_start(void);

/* These take and release all locks of the allocator, around a fork. */
void malloc_lock(void);
void malloc_unlock(void);
