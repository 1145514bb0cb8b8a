/* The descriptors that the library keeps open in the program. */
#pragma once
#include "base.h"

/* OWN is their number. The three before it exist only under --threads. */
enum own { LINE, HEAP_UFFD, VIEWS_UFFD, UFFD_DEVICE, STANDARD_ERROR, CALL_MAILBOX, REPLY_MAILBOX, OWN };

int own_fd(enum own which);           /* -1 if there is none, or the program has replaced it */
int own_keep(enum own which, int fd); /* moves fd to a high number, and returns that, or -1 */
void own_close(enum own which);

bool is_own_fd(int fd);
bool own_vacate(int fd); /* moves the library's descriptor away from a number, if one is there; false if no other is free */

/* with_scratch_descriptors calls a function that closes all descriptors that it opens, and needs no others. If
 * descriptor_isolation is set, that makes the call, and keeps those descriptors out of the program's table. */
int with_scratch_descriptors(int (*function)(void *), void *argument);
extern int (*descriptor_isolation)(int (*function)(void *), void *argument);
