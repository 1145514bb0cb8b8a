#include "resident.h"
#include "chunks.h"
#include "evict.h"

FIND_ORIGINAL(pthread_attr_setstack)

/* Unlike mlock, the mark is inherited by children, survives munlockall, and has no resource limit. */
void keep_resident(const void *p, size_t size) {
	for (uintptr_t at = (uintptr_t)p / PAGE * PAGE;
	     has_heap && in_heap((void *)at) && at / PAGE - (uintptr_t)heap_base / PAGE < evictor.mapped && at < (uintptr_t)p + size;
	     at += PAGE) {
		chunks[chunk_of((void *)at)].resident |= (uint8_t)(1 << at % CHUNK / PAGE);
		for (_Atomic uint64_t *entry = &table->entries[(at - (uintptr_t)heap_base) / PAGE]; paging && *entry & LEAVING;) {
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
