/* Every function of libc that copies the process runs these handlers, so that the child has its heap and its shared memory. */
#pragma once
#include "base.h"

void fork_start(void); /* registers the handlers, once */
