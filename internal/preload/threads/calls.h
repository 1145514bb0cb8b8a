/* The table of system calls, which says for each where it runs, or which handler carries it out (PRELOAD5). */
#pragma once
#include "trap.h"

/* The table has the calls below this number. The others are newer than Linux 5.0. Except for close_range, they fail with
 * ENOSYS, which programs must expect. */
enum { FIRST_RECENT = 424 };

/* runs_directly reports whether this rank's kernel may run a call of the table without a trap. */
bool runs_directly(unsigned number);

/* handle_call carries out a trapped call, or ends the program with a message. */
handler handle_call;
