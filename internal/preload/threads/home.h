/* System calls on the state that the kernel keeps for a process, such as its files. They run on rank 0, the program's home. */
#pragma once
#include "trap.h"

/* These run a call that may block, on a thread of its own. If a signal handler interrupts it, the first honors SA_RESTART. */
handler on_home, on_home_wait;

handler on_open, on_fcntl, on_masked_wait, on_limit, on_setitimer;

/* HOME makes a call for the library, from a thread of the program. No signal handler interrupts it. */
#define HOME(call, ...) on_home(&(struct trap){call, {__VA_ARGS__}, NULL, &(uint64_t){~0ULL}})
