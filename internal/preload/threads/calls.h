/* The table of system calls, and the seccomp filter that enforces it (PRELOAD5). */
#pragma once

void trap_calls(void); /* for all threads of this rank, present and future */
