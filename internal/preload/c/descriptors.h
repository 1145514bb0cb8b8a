/* The descriptors that the library keeps open in the program. */
#pragma once
#include "base.h"

enum own { LINE, HEAP_UFFD, VIEWS_UFFD, UFFD_DEVICE, OWN };
int own_fd(enum own which); /* -1 if there is none, or the program has replaced it */
int own_keep(enum own which, int fd);
void own_close(enum own which);
