/* The evictor moves cold pages out of the heap, which the kernel allows only from inside the program. mapd does all the rest.
 *
 * It is a thread that libc does not know, so it has no thread-local storage and calls no function of libc. It takes no lock and
 * no signal, and it has its own descriptors, which the program cannot close. */
#include "evict.h"
#include "chunks.h"
#include "ctlsock.h"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>

/* Constants of the kernel that older headers lack. */
#define IOCTL_MOVE 0xc028aa05 /* Linux 6.8 */
#define IOCTL_POISON 0xc020aa08
enum { POPULATE_WRITE = 23, MODE_DONTWAKE = 1, CLOSE_UNSHARE = 2 };

enum { POLL_US = 200000 }; /* how often an idle evictor wakes by itself */

enum outcome { MOVED, EMPTY, UNMOVABLE };

struct evictor evictor;
_Atomic bool paging;

static size_t hand;  /* the position of the CLOCK replacement algorithm */
static size_t stuck; /* pages that were found PINNED since they were last tried again */
static bool can_move;

static int64_t now_us(void) {
	struct timespec t = {0};
	raw(SYS_clock_gettime, CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

static void nudge(void) {
	struct header message = {.op = NUDGE, .args = {evictor.id}};
	raw(SYS_sendto, evictor.line, &message, sizeof message, MSG_DONTWAIT | MSG_NOSIGNAL); /* may fail, because mapd also polls */
}

/* write_stderr writes to the program's standard error, which the thread does not have. */
static void write_stderr(const char *text, size_t length) {
	long pid = raw(SYS_getpid, 0);
	long process = raw(SYS_pidfd_open, pid);
	long fd = raw(SYS_pidfd_getfd, process, STDERR_FILENO);
	if (fd < 0) {
		fd = raw(SYS_openat, AT_FDCWD, "/proc/self/fd/2", O_WRONLY | O_APPEND | O_NOCTTY);
	}

	raw(SYS_write, fd, text, length);
	raw(SYS_close, fd);
	raw(SYS_close, process);
}

/* digest is the NH hash of UMAC. With a random key, two different pages have the same digest with a probability of
 * at most 2^-64. */
static unsigned __int128 digest(const uint64_t *words) {
	const uint64_t *key = workspace->key;
	unsigned __int128 sum = 0;
	for (size_t i = 0; i < PAGE / 8; i += 2) {
		sum += (unsigned __int128)(words[i] + key[i]) * (words[i + 1] + key[i + 1]);
	}
	return sum;
}

static bool is_zero(const uint64_t *words) {
	for (size_t i = 0; i < PAGE / 8; i += 4) {
		if (words[i] | words[i + 1] | words[i + 2] | words[i + 3]) {
			return false;
		}
	}
	return true;
}

static bool is_missing(const char *page) {
	unsigned char present = 1;
	raw(SYS_mincore, page, PAGE, &present);
	return !(present & 1);
}

/* move returns the number of pages that it has moved, or the negated error of the first.
 *
 * If a page table entry changes during a move, Linux 6.18 moves the page, tries again, and reports EEXIST. The staging area was
 * empty, so that error otherwise means only that mlockall has filled it, and then the page is still in the heap. */
static long move(char *to, char *from, size_t n) {
	struct {
		int64_t to;
		int64_t from;
		int64_t length;
		int64_t mode;
		int64_t moved; /* the kernel stores the number of bytes here */
	} request = {.to = (int64_t)to, .from = (int64_t)from, .length = (int64_t)(n * PAGE), .mode = MODE_DONTWAKE};
	long result = raw(SYS_ioctl, evictor.uffd, IOCTL_MOVE, &request);

	if (request.moved > 0) {
		return request.moved / (long)PAGE;
	}
	if (result == -EEXIST && is_missing(from)) {
		return 1;
	}
	return result;
}

/* has_pins reports whether the program has pinned any page for long-term I/O, or whether that cannot be determined. */
static bool has_pins(void) {
	char text[2048];
	long fd = raw(SYS_openat, AT_FDCWD, "/proc/self/status", O_RDONLY | O_CLOEXEC);
	long n = raw(SYS_read, fd, text, sizeof text);
	raw(SYS_close, fd);

	/* The line has the format "VmPin:\t%8lu kB". The evictor cannot call strstr. */
	for (long i = 0; i + 15 < n; i++) {
		const char *line = &text[i];
		if (line[0] == 'V' && line[2] == 'P' && line[3] == 'i') {
			bool none = line[13] == ' ' && line[14] == '0';
			return !none;
		}
	}
	return true;
}

/* remap replaces move before Linux 6.8. It would take locked pages too, but MADV_COLD refuses those. */
static long remap(char *to, char *from, size_t n) {
	if (raw(SYS_madvise, from, n * PAGE, MADV_COLD) != 0) {
		return -EINVAL;
	}
	long moved_to = raw(SYS_mremap, from, n * PAGE, n * PAGE, MREMAP_MAYMOVE | MREMAP_FIXED | MREMAP_DONTUNMAP, to);
	if (moved_to != (long)to) {
		return -EINVAL;
	}

	raw(SYS_mprotect, to, n * PAGE, PROT_READ); /* it may be a guard page */
	return (long)n;
}

/* take removes consecutive pages from the heap atomically, so that no store is missed. The kernel refuses pages that are pinned
 * for I/O, locked or protected. */
static void take(size_t first, size_t n, char *to, enum outcome *outcomes) {
	size_t step = n;
	bool unshared = false;
	size_t i = 0;
	while (i < n) {
		char *source = page_at(first + i);
		char *target = to + i * PAGE;
		size_t count = least(step, n - i);
		long result = can_move ? move(target, source, count) : remap(target, source, count);

		/* After a fork, a page is shared until it is written. */
		if (result == -EBUSY && !unshared) {
			raw(SYS_madvise, source, PAGE, POPULATE_WRITE);
			unshared = true;
			continue;
		}
		/* The pages may differ in their protection. */
		if (result == -EINVAL && step > 1) {
			step = 1;
			continue;
		}

		unshared = false;
		if (result <= 0) {
			outcomes[i] = result == -ENOENT ? EMPTY : UNMOVABLE;
			i++;
		}
		for (long moved = 0; moved < result; moved++) {
			outcomes[i] = MOVED;
			i++;
		}
	}
}

/* dispose returns the new entry of an evicted page. Only a page that has changed since it was last sent goes to the outbox. */
static uint64_t dispose(size_t page, uint64_t old, const uint64_t *words) {
	if (is_zero(words)) {
		return ABSENT;
	}

	uint64_t slot = old & SLOT;
	uint64_t history = (old & RETURNS) | STAMP(table->left);
	unsigned __int128 sum = digest(words);
	bool unchanged = slot && sum == digests[page];
	if (unchanged && !table->recall) { /* mapd may be gone when a stopped program continues */
		return ABSENT | slot | history;
	}

	/* Assigning a structure copies the page without memcpy. */
	struct page {
		uint64_t words[PAGE / 8];
	};
	uint64_t position = table->queued;
	digests[page] = sum;
	table->outbox_pages[position % table->ring] = (uint32_t)page;
	*(struct page *)table->outbox[position % table->ring] = *(const struct page *)words;
	return QUEUED | (position & SLOT) | history;
}

static void clear_staging(void) {
	/* The advice fails if the program has called mlockall. */
	while (raw(SYS_madvise, workspace->staging, sizeof workspace->staging, MADV_DONTNEED) == -EINVAL) {
		if (raw(SYS_munlock, workspace->staging, sizeof workspace->staging) != 0) {
			return;
		}
	}
}

static bool must_stay(size_t page) {
	const size_t pages_per_chunk = CHUNK / PAGE;
	return (chunks[page / pages_per_chunk].resident >> (page % pages_per_chunk)) & 1;
}

/* stage moves pages from the heap to the staging area, with one call for each range of consecutive pages. */
static void stage(const uint32_t *pages, size_t n, enum outcome *outcomes) {
	size_t i = 0;
	while (i < n) {
		size_t count = 0;
		while (i + count < n && pages[i + count] == pages[i] + count && !must_stay(pages[i + count])) {
			count++;
		}

		if (count == 0) {
			outcomes[i] = UNMOVABLE;
			i++;
		} else {
			take(pages[i], count, workspace->staging[i], outcomes + i);
			i += count;
		}
	}
}

/* evict removes pages that are marked LEAVING. */
static void evict(const uint32_t *pages, size_t n) {
	enum outcome outcomes[BATCH];
	bool refused = !can_move && has_pins();
	clear_staging();
	if (!refused) {
		stage(pages, n, outcomes);
	}

	uint64_t queued_before = table->queued;
	int64_t freed = 0;
	for (size_t i = 0; i < n; i++) {
		uint64_t old = table->entries[pages[i]];
		uint64_t entry = ABSENT;
		if (refused || outcomes[i] == UNMOVABLE) {
			entry = PINNED | (old & SLOT);
			stuck++;
		} else if (outcomes[i] == MOVED) {
			entry = dispose(pages[i], old, (const uint64_t *)workspace->staging[i]);
		}

		if ((old & STATE) == HERE) {
			freed++;
		}
		table->entries[pages[i]] = entry;
		if ((entry & STATE) == QUEUED) {
			table->queued++;
		}
	}
	table->left += n;
	table->resident -= freed;

	bool awaited = atomic_exchange(&table->awaited, 0);
	if (awaited || table->queued != queued_before) {
		nudge();
	}
}

/* mark_leaving marks a page for eviction, unless its entry has changed. */
static bool mark_leaving(size_t page, uint64_t entry) {
	return atomic_compare_exchange_strong(&table->entries[page], &entry, entry | LEAVING);
}

/* choose advances the clock by at most one turn, and marks up to most pages that have no lives left. A group is VACANT again when
 * the hand has passed through it without meeting a resident page. */
static size_t choose(uint32_t *pages, size_t most, bool *any) {
	size_t n = 0;
	size_t top = table->top;
	for (size_t passed = 0; n < most && passed < top; passed++, hand++) {
		if (hand >= top) {
			hand = 0;
		}

		_Atomic uint32_t *group = &table->groups[hand / GROUP];
		if (hand % GROUP == 0) {
			if (*group != OCCUPIED) {
				hand += GROUP - 1;
				passed += GROUP - 1;
				continue;
			}
			*group = VACANT;
		}

		uint64_t entry = table->entries[hand];
		if ((entry & STATE) != HERE) {
			continue;
		}
		*any = true;
		if (*group != OCCUPIED) {
			*group = OCCUPIED;
		}
		if (entry & FILLING) {
			continue;
		}

		if (entry & LIVES) {
			atomic_compare_exchange_strong(&table->entries[hand], &entry, entry - LIFE);
		} else if (mark_leaving(hand, entry)) {
			pages[n] = (uint32_t)hand;
			n++;
		}
	}
	return n;
}

/* choose_behind marks up to most pages that a long scan has passed. */
static size_t choose_behind(uint32_t *pages, size_t most) {
	static uint64_t taken;     /* how many ranges it has taken from the table */
	static uint64_t page, end; /* the rest of the current range */

	size_t n = 0;
	while (n < most && (page < end || taken != table->spent)) {
		if (page == end) {
			/* The table has only the newest ranges. Each has its first page in the low half, and its length in the high half. */
			if (table->spent - taken > BEHIND) {
				taken = table->spent - BEHIND;
			}
			uint64_t range = table->behind[taken % BEHIND];
			taken++;
			page = range & SLOT;
			end = page + (range >> 32);
			continue;
		}

		uint64_t entry = page < table->top ? table->entries[page] : ABSENT;
		bool evictable = (entry & (STATE | FILLING | LEAVING)) == HERE;
		if (evictable && mark_leaving(page, entry)) {
			pages[n] = (uint32_t)page;
			n++;
		}
		page++;
	}
	return n;
}

/* may_evict returns how many pages the next batch may have. The caller has set evicting, so whoever sets paused or recall and
 * then finds evicting clear knows that no page is leaving. */
static size_t may_evict(void) {
	size_t room = table->ring - (table->queued - table->stored);
	if (table->paused || table->recall) {
		return 0;
	}
	return least(room, BATCH);
}

static void end_batch(void) {
	table->evicting = 0;
	if (table->paused) {
		futex_wake(&table->evicting);
	}
}

/* shed evicts one batch if too many pages are resident, and reports whether it should be called again. */
static bool shed(void) {
	int64_t excess = table->resident + table->coming - (int64_t)table->target;
	if (excess <= 0) {
		return false;
	}

	table->evicting = 1;
	uint32_t pages[BATCH];
	bool any = false;
	size_t most = may_evict();
	size_t n = choose_behind(pages, most);
	if (n == 0) {
		n = choose(pages, least(most, (size_t)excess), &any);
	}
	if (n > 0) {
		evict(pages, n);
	}
	end_batch();
	return any || n > 0;
}

/* retry evicts the PINNED pages that have since been released. It uses at most 2% of the time. */
static void retry(void) {
	static int64_t due;
	int64_t began = now_us();
	if (began < due) {
		return;
	}

	stuck = 0;
	size_t page = 0;
	while (page < table->top) {
		table->evicting = 1;
		uint32_t pages[BATCH];
		size_t n = 0;
		size_t most = may_evict();
		for (; n < most && page < table->top; page++) {
			uint64_t entry = table->groups[page / GROUP] == UNUSED ? ABSENT : table->entries[page];
			bool pinned = (entry & (STATE | FILLING)) == PINNED;
			if (pinned && mark_leaving(page, entry)) {
				pages[n] = (uint32_t)page;
				n++;
			}
		}
		if (n > 0) {
			evict(pages, n);
		}
		end_batch();

		/* No page may leave now, so the rest is left for the next time. */
		if (most == 0) {
			stuck++;
			break;
		}
	}

	int64_t spent = now_us() - began;
	due = began + POLL_US + 50 * spent;
}

/* cover registers or unregisters pages. It skips those over which the program has mapped a file, for which the kernel would
 * refuse the whole range. The first page of the heap is never allocated. */
static bool cover(unsigned long request, char *start, size_t size) {
	struct uffdio_register r = {.range = {(uintptr_t)start, size}, .mode = UFFDIO_REGISTER_MODE_MISSING};
	long result = raw(SYS_ioctl, evictor.uffd, request, &r);
	if (result != -EINVAL) {
		return result == 0;
	}

	size_t half = size / PAGE / 2 * PAGE;
	if (half == 0) {
		return start != heap_base;
	}
	return cover(request, start, half) && cover(request, start + half, size - half);
}

/* evict_register sends the faults of the heap's new pages to mapd. */
bool evict_register(void) {
	size_t from = evictor.watched;
	size_t to = evictor.mapped;

	/* The first time, find out whether the kernel can move pages: it then reports the empty source as missing. */
	if (from == 0) {
		cover(UFFDIO_REGISTER, workspace->staging[0], sizeof workspace->staging);
		clear_staging();
		can_move = move(workspace->staging[0], workspace->staging[1], 1) == -ENOENT;
		if (!can_move) {
			cover(UFFDIO_UNREGISTER, workspace->staging[0], sizeof workspace->staging);
		}
		stuck = 1; /* a child may have inherited some */
	}

	table->top = to;
	bool done = cover(UFFDIO_REGISTER, page_at(from), (to - from) * PAGE);
	evictor.watched = (uint32_t)to;
	futex_wake(&evictor.watched);
	return done;
}

/* restore_page copies a page from the outbox back to the heap. */
static void restore_page(size_t page, uint64_t entry) {
	struct uffdio_copy copy = {
		.dst = (uintptr_t)page_at(page),
		.src = (uintptr_t)table->outbox[(entry & SLOT) % table->ring],
		.len = PAGE,
	};
	while (raw(SYS_ioctl, evictor.uffd, UFFDIO_COPY, &copy) == -ENOMEM) {
		futex_wait(&table->wakeups, table->wakeups, 1000);
	}
}

/* poison_page makes every access to a page raise SIGBUS. */
static void poison_page(size_t page) {
	struct {
		uint64_t start;
		uint64_t length;
		uint64_t mode;
		int64_t updated;
	} request = {.start = (uintptr_t)page_at(page), .length = PAGE};
	raw(SYS_ioctl, evictor.uffd, IOCTL_POISON, &request);
}

/* evict_finish ends paging. Pages in the outbox return to the heap, and those that only mapd could have fetched raise SIGBUS. */
void evict_finish(void) {
	static const char lost[] = "dmalloc: pages of this program's heap are lost, because the mapd of its node has exited "
							   "or could not return them; accessing them raises SIGBUS\n";
	bool warned = false;

	for (size_t page = 0; page < table->top; page++) {
		if (table->groups[page / GROUP] == UNUSED) {
			continue;
		}
		uint64_t entry = table->entries[page];
		if (!atomic_compare_exchange_strong(&table->entries[page], &entry, entry | FILLING)) {
			continue; /* it has just been discarded */
		}

		if ((entry & STATE) == QUEUED) {
			restore_page(page, entry);
		} else if ((entry & STATE) == ABSENT && (entry & SLOT)) {
			/* The warning comes first, because a thread that waits for the page dies at once. */
			if (!warned) {
				write_stderr(lost, sizeof lost - 1);
			}
			warned = true;
			poison_page(page);
		}
		table->entries[page] = ABSENT;
	}

	paging = false;
	table->top = 0;
	cover(UFFDIO_UNREGISTER, heap_base, evictor.watched * PAGE);
	cover(UFFDIO_UNREGISTER, workspace->staging[0], sizeof workspace->staging);
	raw(SYS_madvise, heap_base, evictor.mapped * PAGE, MADV_DOFORK);
}

static bool hung_up(void) {
	struct pollfd line = {.fd = evictor.line, .events = POLLRDHUP};
	struct timespec no_wait = {0};
	return raw(SYS_ppoll, &line, 1, &no_wait) > 0;
}

/* evict_until_done works until it is told to quit, or until paging has ended. */
void evict_until_done(void) {
	for (uint64_t wakeups = table->wakeups; !evictor.quit; wakeups = table->wakeups) {
		if (evictor.watched < evictor.mapped) {
			evict_register();
		}
		if (table->text_length) {
			write_stderr(table->text, table->text_length % sizeof table->text);
			table->text_length = 0;
		}
		if (table->recalled || evictor.orphaned) {
			evict_finish();
			return;
		}

		if (shed()) {
			continue;
		}
		if (stuck) {
			retry();
		}
		if (table->recall) {
			nudge();
		}

		table->asleep = 1;
		if (futex_wait(&table->wakeups, wakeups, POLL_US) == -ETIMEDOUT) {
			evictor.orphaned = hung_up();
		}
	}
}

/* keep_own_descriptors gives this thread a private table of descriptors, with only the two that it needs. */
static bool keep_own_descriptors(void) {
	unsigned low = (unsigned)(evictor.line < evictor.uffd ? evictor.line : evictor.uffd);
	unsigned high = (unsigned)(evictor.line < evictor.uffd ? evictor.uffd : evictor.line);
	if (raw(SYS_close_range, high + 1, ~0U, CLOSE_UNSHARE) != 0) {
		return false;
	}

	if (low > 0) {
		raw(SYS_close_range, 0, low - 1);
	}
	if (low + 1 < high) {
		raw(SYS_close_range, low + 1, high - 1);
	}
	return true;
}

int evict_thread(void *started) {
	raw(SYS_prctl, PR_SET_NAME, "dmalloc-evictor");
	bool own = keep_own_descriptors();

	*(_Atomic uint32_t *)started = own ? ACCEPTED : REFUSED;
	futex_wake(started);
	if (own) {
		evict_until_done();
	}
	return 0;
}
