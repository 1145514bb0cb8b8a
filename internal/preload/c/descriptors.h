/* The descriptors that the library keeps open in the program. */
#pragma once
#include "base.h"

enum own { LINE, HEAP_UFFD, VIEWS_UFFD, UFFD_DEVICE, OWN }; /* OWN is their number */

int own_fd(enum own which);           /* -1 if there is none, or the program has replaced it */
int own_keep(enum own which, int fd); /* moves fd to a high number, and returns that, or -1 */
void own_close(enum own which);
