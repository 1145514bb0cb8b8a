/* The seccomp filter that enforces the table of system calls. */
#pragma once

/* trap_calls installs the filter and the handler of SIGSYS, for all threads of this rank, present and future. */
void trap_calls(void);
