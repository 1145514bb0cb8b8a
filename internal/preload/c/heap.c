/* Allocates runs of chunks. Free runs are merged with their neighbors, and kept in bins by length. */
#include "heap.h"
#include "evict.h"
#include "pager.h"

enum {
	BINS = 96,        /* lists of free runs: four for each power of two */
	TRIES = 16,       /* runs to try in a bin, because they may be too short */
	GROWTH = 8,       /* the heap grows by a multiple of this many chunks, and by an eighth if it can */
	SLACK = 1024,     /* dirty free chunks to keep, in addition to a quarter of the chunks in use */
	PAGED_SLACK = 16, /* the same while the heap is paged, in addition to a 64th of the heap */
};

pthread_mutex_t heap_lock = PTHREAD_MUTEX_INITIALIZER;

static _Atomic uint32_t heap_top; /* the number of chunks that have addresses */
static uint32_t bins[BINS];

static int bin_of(uint32_t length) {
	int log = 31 - __builtin_clz(length);
	if (log < 2) {
		return (int)length;
	}
	int step = (int)(length >> (log - 2)) & 3;
	return 4 * log + step;
}

static bool is_free(uint32_t i) {
	return i < heap_top && chunks[i].kind == FREE;
}

static void unbin(uint32_t run) {
	list_remove(&bins[bin_of(chunks[run].length)], run);
	uint32_t last = run + chunks[run].length - 1;
	chunks[run].kind = INSIDE;
	chunks[last].kind = INSIDE;
}

/* bin merges a range of chunks with its free neighbours, and adds the resulting run to a bin. */
static uint32_t bin(uint32_t first, uint32_t end, bool has_dirty) {
	if (is_free(first - 1)) {
		first = chunks[first - 1].first;
		unbin(first);
		has_dirty |= chunks[first].has_dirty;
	}
	if (is_free(end)) {
		unbin(end);
		has_dirty |= chunks[end].has_dirty;
		end += chunks[end].length;
	}

	chunks[first].kind = FREE;
	chunks[end - 1].kind = FREE;
	chunks[first].length = end - first;
	chunks[first].has_dirty = has_dirty;
	chunks[end - 1].first = first;
	list_add(&bins[bin_of(end - first)], first);
	return first;
}

/* grow adds at least length chunks, and returns the free run that has them. */
static uint32_t grow(size_t length) {
	size_t top = heap_top;
	size_t needed = ROUND(top + length + 1, GROWTH);
	size_t wanted = ROUND(top + top / 8, GROWTH);

	size_t end;
	if (wanted > needed && pager_grow(wanted)) {
		end = wanted;
	} else if (pager_grow(needed)) {
		end = needed;
	} else {
		return 0;
	}

	heap_top = (uint32_t)end;
	return bin(top ? (uint32_t)top : 1, (uint32_t)end, false);
}

/* find returns a free run of at least length chunks, or 0 if the heap is full. */
static uint32_t find(uint32_t length) {
	for (int b = bin_of(length); b < BINS; b++) {
		uint32_t run = bins[b];
		for (int tries = 0; run && tries < TRIES; tries++) {
			if (chunks[run].length >= length) {
				return run;
			}
			run = chunks[run].next;
		}
	}
	return grow(length);
}

/* count changes the number of allocated chunks, and tells mapd. */
static void count(int64_t more) {
	heap_used += (uint32_t)more;
	atomic_store_explicit(&table->used, heap_used * (CHUNK / PAGE), memory_order_relaxed);
}

/* carve takes chunks out of a free run. */
static void carve(uint32_t run, uint32_t first, uint32_t end) {
	uint32_t run_end = run + chunks[run].length;
	bool has_dirty = chunks[run].has_dirty;
	unbin(run);
	if (run < first) {
		bin(run, first, has_dirty);
	}
	if (end < run_end) {
		bin(end, run_end, has_dirty);
	}

	uint32_t dirty = 0;
	for (uint32_t i = first; i < end; i++) {
		dirty += chunks[i].dirty;
	}
	heap_dirty -= dirty;
	count(end - first);
}

/* purge_run returns the dirty chunks of a free run to the kernel, with one call for each range of them. */
static void purge_run(uint32_t run) {
	uint32_t end = run + chunks[run].length;
	for (uint32_t i = run; i < end; i++) {
		uint32_t from = i;
		while (i < end && chunks[i].dirty) {
			i++;
		}
		if (i == from || pager_advise(chunk_at(from), (i - from) * CHUNK, MADV_DONTNEED) != 0) {
			continue;
		}

		for (uint32_t clean = from; clean < i; clean++) {
			chunks[clean].dirty = false;
			heap_dirty--;
		}
	}
}

/* purge returns the pages of free runs to the kernel, longest runs first, until at most the given number of chunks are dirty. */
static void purge(size_t most) {
	for (int b = BINS - 1; b > 0; b--) {
		for (uint32_t run = bins[b]; run && heap_dirty > most; run = chunks[run].next) {
			if (chunks[run].has_dirty) {
				purge_run(run);
			}
			chunks[run].has_dirty = false;
		}
	}
}

static void release(uint32_t first, uint32_t end) {
	for (uint32_t i = first; i < end; i++) {
		chunks[i].kind = INSIDE;
		chunks[i].dirty = true;
		chunks[i].resident = 0;
	}
	heap_dirty += end - first;
	count(-(int64_t)(end - first));
	bin(first, end, true);

	size_t most = paging ? PAGED_SLACK + heap_top / 64 : SLACK + heap_used / 4;
	if (heap_dirty > most) {
		purge(most / 2);
	}
}

uint32_t heap_alloc(size_t length, size_t align, bool zeroed) {
	if (length + align >= CHUNKS) {
		return 0;
	}

	acquire(&heap_lock);
	uint32_t run = find((uint32_t)(length + align - 1));
	uint32_t first = (uint32_t)ROUND(run, align);
	if (run) {
		carve(run, first, first + (uint32_t)length);
		chunks[first].kind = LARGE;
		chunks[first].length = (uint32_t)length;
	}
	relinquish(&heap_lock);

	if (run && zeroed) {
		for (uint32_t i = first; i < first + length; i++) {
			if (chunks[i].dirty) {
				memset(chunk_at(i), 0, CHUNK);
			}
		}
	}
	return first;
}

void heap_free(uint32_t first) {
	acquire(&heap_lock);
	release(first, first + chunks[first].length);
	relinquish(&heap_lock);
}

bool heap_resize(uint32_t first, size_t length) {
	acquire(&heap_lock);
	uint32_t end = first + chunks[first].length;
	size_t wanted = first + length;

	/* The block can grow into a free run after it, and past that if it is at the top of the heap. */
	size_t reach = end + (is_free(end) ? chunks[end].length : 0);
	bool fits = wanted <= reach;
	if (!fits && reach == heap_top) {
		fits = grow(wanted - reach) != 0;
	}

	if (fits && wanted > end) {
		carve(end, end, (uint32_t)wanted);
	}
	if (wanted < end) {
		release((uint32_t)wanted, end);
	}
	if (fits) {
		chunks[first].length = (uint32_t)length;
	}
	relinquish(&heap_lock);
	return fits;
}
