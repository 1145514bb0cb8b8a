/* The variables that describe the private heap, and the doubly linked lists of its runs. */
#include "chunks.h"

char *heap_base = HEAP_BASE;
bool has_heap;
_Atomic uint32_t heap_used;
_Atomic uint32_t heap_dirty;

int heap_start(void) {
	if (sysconf(_SC_PAGESIZE) != (long)PAGE) {
		return fail(ENOTSUP, "this kernel's page size is not 4096 bytes");
	}

	void *mapped = sys_mmap(table, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
	if (mapped != table) {
		return fail(ENOMEM, "cannot map the heap at %p: the addresses are in use, or ulimit -v is too low", (void *)table);
	}
	return 0;
}

void list_add(uint32_t *list, uint32_t run) {
	chunks[run].next = *list;
	chunks[run].prev = 0;
	if (*list) {
		chunks[*list].prev = run;
	}
	*list = run;
}

void list_remove(uint32_t *list, uint32_t run) {
	struct chunk *c = &chunks[run];
	if (c->prev) {
		chunks[c->prev].next = c->next;
	} else {
		*list = c->next;
	}
	if (c->next) {
		chunks[c->next].prev = c->prev;
	}
}
