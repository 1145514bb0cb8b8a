/* malloc and its variants: size classes, with a cache for each thread. */
#pragma once
#include "base.h"

void malloc_start(void);
void malloc_lock(void), malloc_unlock(void);
