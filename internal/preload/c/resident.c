/* Marks the pages of the private heap that must not be evicted. resident.h says why. */
#include "resident.h"
#include "chunks.h"
#include "evict.h"

FIND_ORIGINAL(pthread_attr_setstack)

/* Unlike mlock, the mark is inherited by children, survives munlockall, and has no resource limit. */
void keep_resident(const void *p, size_t size) {
	for (uintptr_t at = ROUND_DOWN((uintptr_t)p, PAGE); at < (uintptr_t)p + size; at += PAGE) {
		if (!has_heap || !in_heap((void *)at)) {
			return;
		}
		size_t page = (at - (uintptr_t)heap_base) / PAGE;
		if (page >= evictor.mapped) {
			return;
		}

		size_t page_in_chunk = at % CHUNK / PAGE;
		chunks[chunk_of((void *)at)].resident |= (uint8_t)(1 << page_in_chunk);

		/* The evictor may have chosen the page before it saw the mark. */
		_Atomic uint64_t *entry = &table->entries[page];
		while (paging && (*entry & LEAVING)) {
			futex_wait(entry, *entry, 50);
		}
	}
}

PUBLIC int API(pthread_attr_setstack)(pthread_attr_t *attributes, void *stack, size_t size) {
	if (size >= 2 * PAGE) { /* the control block is at the top */
		keep_resident((char *)stack + size - 2 * PAGE, 2 * PAGE);
	}
	return ORIGINAL(pthread_attr_setstack)(attributes, stack, size);
}
