/* The table of mappings is a sorted array in the heap. mmap.c implements the system calls with it. */
#include "mappings.h"
#include "dmalloc.h"
#include "rpc.h"
#include "scratch.h"

static SHARED struct {
	PAGED pthread_mutex_t lock;
	struct mapping *all; /* in address order */
	size_t count;
	size_t capacity;
} table;

SHARED struct block_protection block_protection;

void refuse_allocation(size_t size, const char *what) {
	size_t kib = ROUND(size, 1024) / 1024;
	refuse("it needs another %zu KiB for %s: %s", kib, what, last_error());
}

char *try_new_pages(size_t size, const char *label) {
	struct run *run = run_alloc(&(struct run_spec){.units = units_for(size)}, true);
	if (!run) {
		return NULL;
	}
	snprintf((char *)run->states, sizeof run->states, "%s", label);
	return (char *)(run + 1);
}

char *new_pages(size_t size, const char *label) {
	char *start = try_new_pages(size, label);
	if (!start) {
		refuse_allocation(size, label);
	}
	return start;
}

void lock_mappings(void) {
	pthread_mutex_lock(&table.lock);
}

void unlock_mappings(void) {
	pthread_mutex_unlock(&table.lock);
}

/* search returns the index of the first mapping that ends after an address, or the count if there is none. */
static size_t search(const char *address) {
	size_t low = 0;
	size_t high = table.count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (table.all[middle].end <= address) {
			low = middle + 1;
		} else {
			high = middle;
		}
	}
	return low;
}

static void insert(size_t i, struct mapping mapping) {
	if (table.count == table.capacity) {
		table.capacity = 2 * table.count + 64;
		size_t size = table.capacity * sizeof mapping;
		table.all = dm_realloc(table.all, size);
		if (!table.all) {
			refuse_allocation(size, "the list of its mappings");
		}
	}

	size_t following = table.count - i;
	table.count++;
	memmove(&table.all[i + 1], &table.all[i], following * sizeof mapping);
	table.all[i] = mapping;
}

static void remove_range(struct range range) {
	size_t following = (size_t)(table.all + table.count - range.end);
	memmove(range.first, range.end, following * sizeof *table.all);
	table.count -= (size_t)(range.end - range.first);
}

void note_mapping(char *start, char *end, int prot, bool file) {
	struct mapping mapping = {.start = start, .end = end, .prot = prot, .file = file};
	insert(search(start), mapping);
}

char *add_mapping(size_t size, size_t spare, const char *label) {
	char *start = NULL;
	while (!start && spare >= PAGE) {
		spare = ROUND_DOWN(spare, PAGE);
		start = try_new_pages(size + spare, label);
		if (!start) {
			spare /= 2;
		}
	}
	if (!start) {
		spare = 0;
		start = new_pages(size, label);
	}

	/* Small blocks share their pages, so free may have left their protection in place. */
	struct run *run = (struct run *)start - 1;
	if (protects_blocks()) {
		unprotect_blocks((char *)run, run->units * UNIT);
	}

	struct mapping mapping = {.start = start, .end = start + size, .run = run, .prot = READ_WRITE};
	insert(search(start), mapping);
	if (spare > 0) {
		mapping.start = start + size;
		mapping.end = start + size + spare;
		mapping.unmapped = true;
		insert(search(mapping.start), mapping);
	}
	return start;
}

const struct mapping *mapping_of_file(uint64_t file_id) {
	for (const struct mapping *m = table.all; m < table.all + table.count; m++) {
		bool in_use = !m->unmapped || m->scratch; /* a scratch file is saved only when all of it is unmapped */
		if (m->file_id == file_id && in_use) {
			return m;
		}
	}
	return NULL;
}

/* split makes sure that no mapping spans an address. It returns the index of the first mapping from that address on. */
static size_t split(char *address) {
	size_t i = search(address);
	bool spans = i < table.count && table.all[i].start < address;
	if (!spans) {
		return i;
	}

	insert(i, table.all[i]);
	table.all[i].end = address;
	table.all[i + 1].start = address;
	return i + 1;
}

struct range range_of(char *start, size_t size) {
	size_t first = split(start);
	size_t end = split(start + size);

	size_t covered = 0;
	for (size_t i = first; i < end; i++) {
		covered += (size_t)(table.all[i].end - table.all[i].start);
	}
	return (struct range){.first = table.all + first, .end = table.all + end, .whole = covered == size};
}

bool has_hole(const char *start, size_t size) {
	for (size_t i = search(start); size > 0 && i < table.count && table.all[i].start < start + size; i++) {
		if (table.all[i].unmapped) {
			return true;
		}
	}
	return false;
}

static bool can_merge(const struct mapping *a, const struct mapping *b) {
	bool adjacent = a->end == b->start && a->run == b->run;
	bool same_file = a->file == b->file && a->file_id == b->file_id;
	bool same_kind = a->shared == b->shared && a->from_malloc == b->from_malloc;
	bool same_state = a->prot == b->prot && a->unmapped == b->unmapped;
	return adjacent && same_file && same_kind && same_state;
}

void merge_mappings(char *start, size_t size) {
	size_t i = greatest(search(start), 1);
	while (i < table.count && table.all[i].start <= start + size) {
		struct mapping *m = &table.all[i];
		if (can_merge(m - 1, m)) {
			m[-1].end = m->end;
			remove_range((struct range){.first = m, .end = m + 1});
		} else {
			i++;
		}
	}
}

static long protect_everywhere(char *start, size_t size, int prot) {
	long error = raw(SYS_mprotect, start, size, prot);
	if (error) {
		return error;
	}

	long others_failed = BROADCAST(rpc_syscall, SYS_mprotect, (long)start, (long)size, prot);
	if (others_failed) {
		refuse("another rank cannot change the protection of the memory at %p; raise vm.max_map_count on its host",
		       (void *)start);
	}
	return 0;
}

long protect(struct range range, int prot) {
	bool changes = false;
	for (struct mapping *m = range.first; m < range.end; m++) {
		changes |= m->prot != prot;
	}

	if (changes) {
		const struct mapping *last = range.end - 1;
		long error = protect_everywhere(range.first->start, (size_t)(last->end - range.first->start), prot);
		if (error) {
			return error;
		}
	}

	for (struct mapping *m = range.first; m < range.end; m++) {
		m->prot = prot;
	}
	return 0;
}

long protect_blocks(char *start, size_t size, int prot) {
	long error = protect_everywhere(start, size, prot);
	if (error) {
		return error;
	}

	remove_range(range_of(start, size));
	if (prot != READ_WRITE) {
		struct mapping mapping = {.start = start, .end = start + size, .prot = prot, .from_malloc = true};
		insert(search(start), mapping);
		if (!block_protection.used) { /* a store would take the page from all other ranks */
			block_protection.used = true;
		}
	}
	return 0;
}

static _Noreturn void refuse_protection(char *start) {
	refuse("rank %d cannot change the protection of the memory at %p; raise vm.max_map_count on its host", rank, (void *)start);
}

void unprotect_blocks(char *start, size_t size) {
	struct range range = range_of(start, size);
	if (range.first == range.end) {
		return;
	}
	if (protect_blocks(start, size, READ_WRITE) != 0) {
		refuse_protection(start);
	}
}

/* free_if_unmapped frees the run of a mapping if the program has unmapped all of it. It returns the index of the next mapping
 * that is not in this run. */
static size_t free_if_unmapped(size_t i) {
	struct run *run = table.all[i].run;
	if (!run) {
		return i + 1; /* the memory that the program had at its start is never freed */
	}

	/* The mappings of a run are adjacent in the table. */
	size_t first = search((char *)run);
	size_t end = first;
	bool all_unmapped = true;
	for (; end < table.count && table.all[end].run == run; end++) {
		all_unmapped &= table.all[end].unmapped;
	}
	if (!all_unmapped) {
		return end;
	}

	/* The heap's next user of these pages expects them to be writable. */
	struct range range = {.first = table.all + first, .end = table.all + end, .whole = true};
	protect(range, READ_WRITE);

	if (range.first->scratch) {
		unmap_scratch_file(range.first->start);
	}
	remove_range(range);
	run_free(run);
	return first;
}

/* protect_hole makes every access to an unmapped mapping fault, because programs use such holes as guards. */
static void protect_hole(struct mapping *m) {
	if (m->scratch) {
		unmap_scratch_pages(m->start, m->end);
	}
	if (protect((struct range){.first = m, .end = m + 1, .whole = true}, PROT_NONE) != 0) {
		refuse_protection(m->start);
	}
}

void unmap(char *start, size_t size) {
	struct range range = range_of(start, size);
	for (struct mapping *m = range.first; m < range.end; m++) {
		m->unmapped = !m->from_malloc; /* only free releases a block */
	}

	size_t i = search(start);
	while (i < table.count && table.all[i].start < start + size) {
		i = free_if_unmapped(i);
	}

	/* Freeing comes first, so that unmapping a whole run needs no call to the other ranks. */
	range = range_of(start, size);
	for (struct mapping *m = range.first; m < range.end; m++) {
		if (m->unmapped && m->prot != PROT_NONE) {
			protect_hole(m);
		}
	}
}
