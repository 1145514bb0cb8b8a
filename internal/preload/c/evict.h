/* The evictor: the thread that removes cold pages from the private heap. */
#pragma once
#include "table.h"

enum { BATCH = 64 };

struct workspace {
	char staging[BATCH][PAGE]; /* where evicted pages are examined */
	uint64_t key[PAGE / 8];
	char tls[PAGE], stack[16 * PAGE];
};

static struct workspace *const workspace = (struct workspace *)AFTER_HEAP(4);

struct evictor {
	int line, uffd;
	uint64_t id;                 /* of the table: its inode number */
	_Atomic uint32_t thread;     /* its ID, which the kernel clears when it exits */
	_Atomic uint32_t watched;    /* pages of the heap that the thread has tried to register */
	_Atomic uint32_t mapped;     /* pages of the heap that have addresses */
	_Atomic bool quit, orphaned; /* orphaned: mapd has exited */
};

extern struct evictor evictor;
extern _Atomic bool paging;

int evict_thread(void *unused);
void evict_until_done(void);
bool evict_register(void);
void evict_finish(void);
