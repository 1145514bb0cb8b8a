/* The table of the program's mappings, which all ranks share. It stands in for the kernel's, because a new mapping is not made
 * with the kernel's mmap: it is a run of the heap, which every rank has mapped already. Blocks from malloc are not
 * in the table, except for the pages whose protection the program has changed. */
#pragma once
#include "arenas.h"
#include "job.h"

#define READ_WRITE (PROT_READ | PROT_WRITE)

/* A request of this size fails on any machine, so the program gets ENOMEM. A smaller one that does not fit ends the program. */
#define IMPOSSIBLE ((size_t)1 << 40)

/* refuse_allocation ends the program because the heap has no space. */
_Noreturn void refuse_allocation(size_t size, const char *what);

/* new_pages allocates pages that are filled with zeros, or ends the program. The label says in messages what they are for. */
char *new_pages(size_t size, const char *label);

/* try_new_pages is like new_pages, but returns NULL if the heap has no space. */
char *try_new_pages(size_t size, const char *label);

/* spare_for returns the space to add when memory of a size must move in order to grow. It is proportional to the size, so that
 * growing in small steps copies only a linear number of bytes in total. */
static inline size_t spare_for(size_t size) {
	return size / 2;
}

/* A run of one large block has no states of small blocks, so new_pages stores the label there. */
static inline const char *label_of(const struct run *run) {
	return (const char *)run->states;
}

/* A mapping is a range of pages with one protection. */
struct mapping {
	char *start;
	char *end;
	struct run *run;  /* NULL if the program had the pages at its start, or they are from malloc */
	uint64_t file_id; /* of a file that was mapped with mmap, or 0 */
	int prot;
	bool file;    /* the pages are a copy of a file */
	bool scratch; /* they are saved to that file; see scratch.h */
	bool shared;  /* MAP_SHARED */
	bool from_malloc;
	bool unmapped; /* such pages stay in the table until their whole run can be freed */
};

/* A range is the mappings between two addresses. It is valid until the table changes again. */
struct range {
	struct mapping *first;
	struct mapping *end;
	bool whole; /* no page between the addresses is missing from the table */
};

extern __attribute__((visibility("hidden"))) struct block_protection {
	PAGED _Atomic bool used;
} block_protection;

/* note_mapping records a part of the memory that the program had at its start, or an extension of the main thread's stack. It
 * needs the lock once the program runs. */
void note_mapping(char *start, char *end, int prot, bool file);

/* protects_blocks reports whether the program has ever called mprotect on memory from malloc. free asks this on every call. */
static inline bool protects_blocks(void) {
	return block_protection.used;
}

/* The remaining functions need this lock, which is one for all ranks. Their addresses and sizes are multiples of a page. */
void lock_mappings(void);
void unlock_mappings(void);

/* add_mapping allocates readable and writable pages that are filled with zeros, or ends the program. If the heap has the space,
 * spare bytes follow them as unmapped pages. */
char *add_mapping(size_t size, size_t spare, const char *label);

/* mapping_of_file returns a mapping that has a file's ID, or NULL. */
const struct mapping *mapping_of_file(uint64_t file_id);

/* range_of splits the mappings that cross either end of a range of pages, and returns those inside it. */
struct range range_of(char *start, size_t size);

/* has_hole reports whether any page of a range has been unmapped, but is still in the table. */
bool has_hole(const char *start, size_t size);

/* merge_mappings undoes the splits in a range, and at its ends, that are no longer needed. */
void merge_mappings(char *start, size_t size);

/* protect changes the protection of a whole range on all ranks. It returns 0, or a negated error number. */
long protect(struct range range, int prot);

/* protect_blocks is like protect, for pages from malloc. unprotect_blocks makes such pages readable and writable again. */
long protect_blocks(char *start, size_t size, int prot);
void unprotect_blocks(char *start, size_t size);

/* unmap marks pages as unmapped, and frees the runs that have no others left. The pages of the remaining runs are holes, which
 * it makes inaccessible on all ranks. */
void unmap(char *start, size_t size);
