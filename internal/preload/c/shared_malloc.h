/* dm_malloc and its relatives. arenas.h describes the heap. */
#pragma once
#include "base.h"

void shared_malloc_in_child(void);
