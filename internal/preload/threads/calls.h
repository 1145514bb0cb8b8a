/* The table of system calls, and the seccomp filter that enforces it (THREADS1). */
#pragma once

void trap_calls(void); /* for all threads of this rank, present and future */
