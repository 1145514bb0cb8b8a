/* dm_malloc and its relatives. arenas.h describes the heap. */
#pragma once
#include "base.h"

void shared_malloc_in_child(void);
size_t shared_size(const char *call, const void *p); /* of a block; it aborts in the name of call if there is none */
