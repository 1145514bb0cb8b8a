/* System calls on the state that the kernel keeps for a process, such as its files. They run on rank 0, the program's home. */
#pragma once
#include "trap.h"

/* on_home runs a call on rank 0. The call may block. If a signal handler interrupts it, SA_RESTART is honored. */
handler on_home;

/* on_home_wait is like on_home, for the calls that the kernel never restarts after a handler, such as poll. Rank 0 must not use
 * it. */
handler on_home_wait;

/* on_masked_wait is for ppoll, epoll_pwait and pselect6, which replace the signal mask while they wait. */
handler on_masked_wait;

/* HOME makes a call for the library, from a thread of the program. No signal handler interrupts it. */
#define HOME(call, ...) on_home(&(struct trap){.number = call, .args = {__VA_ARGS__}, .wait_mask = ALL_SIGNALS})
