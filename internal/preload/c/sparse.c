/* Keeps the list of a sparse arena's used ranges, and asks mapd to discard pages. */
#include "sparse.h"
#include "ctlsock.h"
#include "view.h"

/* bounds_up_to counts the bounds that are at most unit. The unit is in the set if that number is odd. */
static size_t bounds_up_to(const struct ranges *r, size_t unit) {
	size_t low = 0;
	size_t high = r->count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (r->bounds[middle] <= unit) {
			low = middle + 1;
		} else {
			high = middle;
		}
	}
	return low;
}

/* toggle removes a bound if it exists, which joins the ranges on both sides of it, and otherwise inserts it. */
static void toggle(struct ranges *r, size_t bound) {
	size_t i = bounds_up_to(r, bound);
	size_t following = (r->count - i) * sizeof *r->bounds;
	if (i > 0 && r->bounds[i - 1] == bound) {
		memmove(&r->bounds[i - 1], &r->bounds[i], following);
		r->count--;
	} else {
		memmove(&r->bounds[i + 1], &r->bounds[i], following);
		r->bounds[i] = (uint32_t)bound;
		r->count++;
	}
}

void ranges_flip(struct ranges *r, size_t first, size_t end) {
	toggle(r, first);
	toggle(r, end);
}

size_t ranges_next(const struct ranges *r, size_t unit) {
	size_t i = bounds_up_to(r, unit);
	if (i % 2 == 1) {
		return unit;
	}
	return i < r->count ? r->bounds[i] : SIZE_MAX;
}

size_t ranges_first_fit(const struct ranges *r, size_t unit, size_t n) {
	/* Begin with the range that contains the unit or follows it, and skip each range that starts too soon. */
	size_t i = ROUND_DOWN(bounds_up_to(r, unit), 2);
	for (; i < r->count && r->bounds[i] < unit + n; i += 2) {
		unit = r->bounds[i + 1];
	}
	return unit;
}

bool discard_pages(char *start, size_t size) {
	/* The program's image is mapped a second time, in several views. */
	for (char *end = start + size; start < end;) {
		struct view v;
		if (!view_find(start, 1, &v)) {
			return false;
		}

		size_t skipped = (size_t)(start - v.start);
		size_t length = least((size_t)(end - start), v.length - skipped);
		struct call c = {.request = {.op = DISCARD, .args = {v.address, v.claim, v.offset + skipped, length}}};
		if (ctl_call(&c) != 0) {
			return false;
		}
		start += length;
	}
	return true;
}

bool is_small_and_here(char *start, size_t size) {
	enum { SMALL = 4 << 20, BATCH = 256 /* pages */ };
	if (size > SMALL) {
		return false;
	}

	for (size_t done = 0; done < size; done += BATCH * PAGE) {
		uint8_t resident[BATCH];
		size_t length = least(size - done, BATCH * PAGE);
		if (raw(SYS_mincore, start + done, length, resident) != 0) {
			return false;
		}
		for (size_t i = 0; i < length / PAGE; i++) {
			if (!(resident[i] & 1)) {
				return false;
			}
		}
	}
	return true;
}
