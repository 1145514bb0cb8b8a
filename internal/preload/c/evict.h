/* The evictor: the thread that removes cold pages from the private heap. */
#pragma once
#include "table.h"

enum { BATCH = 64 }; /* the most pages that are evicted at once */

struct workspace {
	char staging[BATCH][PAGE]; /* where evicted pages are examined */
	uint64_t key[PAGE / 8];    /* of the pages' digests */
	char tls[PAGE];
	char stack[16 * PAGE]; /* it is last, so its top is the end of the workspace */
};

static struct workspace *const workspace = (struct workspace *)AFTER_HEAP(4);

struct evictor {
	int line; /* the connection to mapd */
	int uffd;
	uint64_t id;              /* of the table: its inode number */
	_Atomic uint32_t thread;  /* its ID, which the kernel clears when it exits */
	_Atomic uint32_t watched; /* pages of the heap that the thread has tried to register */
	_Atomic uint32_t mapped;  /* pages of the heap that have addresses */
	_Atomic bool quit;
	_Atomic bool orphaned; /* mapd has exited */
};

extern struct evictor evictor;
extern _Atomic bool paging;

int evict_thread(void *started); /* sets the word at started to ACCEPTED or REFUSED */
void evict_until_done(void);
bool evict_register(void);
void evict_finish(void);
