/* The table of a private heap: a memory file that the program shares with mapd. Package swap has the same layout in table.go,
 * and its package comment explains the protocol. Sizes are in pages. */
#pragma once
#include "base.h"

#define HEAP_BASE ((char *)0x540000000000)
extern __attribute__((visibility("hidden"))) char *heap_base; /* HEAP_BASE, except in the ranks of a job */
#define HEAP_PAGES ((size_t)1 << 26)
#define GROUP 512 /* entries */
#define BEHIND 16 /* ranges that a long scan has passed */
#define RING 1024 /* the largest outbox */

/* The library's own data follows the heap at fixed addresses, so each part can grow in place and nothing has to be reserved. */
#define AFTER_HEAP(gib) (HEAP_BASE + HEAP_PAGES * PAGE + ((size_t)(gib) << 30))
static struct table *const table = (struct table *)AFTER_HEAP(1);
static unsigned __int128 *const digests = (unsigned __int128 *)AFTER_HEAP(2); /* of each page as it was last sent */

struct table {
	_Atomic uint64_t pid, used, keep, ring;
	_Atomic uint64_t top; /* pages that are registered with userfaultfd; 0: the program is not paging */
	_Atomic uint64_t known, served, away, budget, target;
	_Atomic int64_t resident, coming;
	_Atomic uint64_t queued, stored, left, discards;
	_Atomic uint64_t paused, evicting, recall, recalled;
	_Atomic uint64_t wakeups, asleep, awaited;
	_Atomic uint64_t text_length; /* text is a line for the program's standard error */
	char text[512];
	_Atomic uint64_t spent, behind[BEHIND];
	_Atomic uint64_t base, known_base; /* mapd confirms base in known_base, which the previous release's library checks */

	/* The table of a program that is not paging ends here. */
	_Alignas(4096) uint32_t outbox_pages[RING];
	_Atomic uint32_t groups[HEAP_PAGES / GROUP];
	char outbox[RING][PAGE];
	_Atomic uint64_t entries[HEAP_PAGES];
};

enum { ACCEPTED = 1, REFUSED };    /* known, served */
enum { UNUSED, VACANT, OCCUPIED }; /* groups */

/* An entry has a slot or an outbox position in its low half. */
#define SLOT 0xffffffffULL
#define STATE (3ULL << 32)
#define ABSENT (0ULL << 32)
#define HERE (1ULL << 32)
#define QUEUED (2ULL << 32)
#define PINNED (3ULL << 32)
#define FILLING (1ULL << 34)
#define LEAVING (1ULL << 35)
#define LIFE (1ULL << 36)
#define LIVES (7 * LIFE)
#define RETURNS (3ULL << 39)
#define STAMP(left) ((uint64_t)(left) >> 4 << 41)

static inline char *page_at(size_t i) {
	return heap_base + i * PAGE;
}
