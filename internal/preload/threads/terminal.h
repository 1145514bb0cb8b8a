/* /dev/tty. The ranks run in sessions of their own, so that the keyboard's signals reach only the launcher. They therefore have
 * no controlling terminal, and the program gets the launcher's instead. */
#pragma once
#include "job.h"

/* open_terminal repeats a call of open or openat that has failed with ENXIO, if that was for /dev/tty. */
long open_terminal(int directory, const char *path, long flags);
