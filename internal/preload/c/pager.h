/* The program's side of paging: it maps the heap, hands it to mapd when pages may have to leave, and prepares it for fork.
 * Until then the library has no thread and no userfaultfd, and the program does not depend on mapd. */
#pragma once
#include "base.h"

void pager_announce(void);
bool pager_grow(size_t top); /* in chunks */
void pager_consider(void);
int pager_advise(char *start, size_t size, int advice);
void *pager_replaced(void *start, size_t size); /* returns start */

void pager_before_fork(const char *child_stack); /* takes the pager's lock, which the next two release */
void pager_in_parent(void);
void pager_in_child(bool shares_files);

bool pager_suspend(sigset_t *signals); /* stops the evictor; false if there is none */
void pager_resume(const sigset_t *signals);
