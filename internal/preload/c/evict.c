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

#define IOCTL_MOVE 0xc028aa05 /* Linux 6.8 */
#define IOCTL_POISON 0xc020aa08

enum { POLL_US = 200000, POPULATE_WRITE = 23, MODE_DONTWAKE = 1, CLOSE_UNSHARE = 2 };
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
	struct header l = {NUDGE, 0, {evictor.id}};
	raw(SYS_sendto, evictor.line, &l, sizeof l, MSG_DONTWAIT | MSG_NOSIGNAL); /* may fail, because mapd also polls */
}

/* write_stderr writes to the program's standard error, which the thread does not have. */
static void write_stderr(const char *text, size_t length) {
	long process = raw(SYS_pidfd_open, raw(SYS_getpid, 0)), fd = raw(SYS_pidfd_getfd, process, STDERR_FILENO);
	if (fd < 0) {
		fd = raw(SYS_openat, AT_FDCWD, "/proc/self/fd/2", O_WRONLY | O_APPEND | O_NOCTTY);
	}
	raw(SYS_write, fd, text, length);
	raw(SYS_close, fd);
	raw(SYS_close, process);
}

/* digest is the NH hash of UMAC. With a random key, two different pages have the same digest with a probability of at most 2^-64.
 */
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
	int64_t m[5] = {(int64_t)to, (int64_t)from, (int64_t)(n * PAGE), MODE_DONTWAKE};
	long result = raw(SYS_ioctl, evictor.uffd, IOCTL_MOVE, m);
	return m[4] > 0 ? m[4] / (long)PAGE : result == -EEXIST && is_missing(from) ? 1 : result;
}

/* has_pins reports whether the program has pinned any page for long-term I/O, or whether that cannot be determined. */
static bool has_pins(void) {
	char text[2048];
	long fd = raw(SYS_openat, AT_FDCWD, "/proc/self/status", O_RDONLY | O_CLOEXEC), n = raw(SYS_read, fd, text, sizeof text);
	raw(SYS_close, fd);
	for (long i = 0; i + 15 < n; i++) {
		if (text[i] == 'V' && text[i + 2] == 'P' && text[i + 3] == 'i') {
			return text[i + 13] != ' ' || text[i + 14] != '0'; /* "VmPin:\t%8lu kB" */
		}
	}
	return true;
}

/* remap replaces move before Linux 6.8. It would take locked pages too, but MADV_COLD refuses those. */
static long remap(char *to, char *from, size_t n) {
	if (raw(SYS_madvise, from, n * PAGE, MADV_COLD) ||
	    raw(SYS_mremap, from, n * PAGE, n * PAGE, MREMAP_MAYMOVE | MREMAP_FIXED | MREMAP_DONTUNMAP, to) != (long)to) {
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
	for (size_t i = 0; i < n;) {
		long result = (can_move ? move : remap)(to + i * PAGE, page_at(first + i), step < n - i ? step : n - i);
		if (result == -EBUSY && !unshared) { /* after a fork, a page is shared until it is written */
			raw(SYS_madvise, page_at(first + i), PAGE, POPULATE_WRITE);
			unshared = true;
			continue;
		}
		if (result == -EINVAL && step > 1) { /* the pages may differ in their protection */
			step = 1;
			continue;
		}
		unshared = false;
		if (result <= 0) {
			outcomes[i++] = result == -ENOENT ? EMPTY : UNMOVABLE;
		}
		for (; result > 0; result--) {
			outcomes[i++] = MOVED;
		}
	}
}

/* dispose returns the new entry of an evicted page. Only a page that has changed since it was last sent goes to the outbox. */
static uint64_t dispose(size_t page, uint64_t old, const uint64_t *words) {
	if (is_zero(words)) {
		return ABSENT;
	}
	uint64_t slot = old & SLOT, history = (old & RETURNS) | STAMP(table->left);
	unsigned __int128 sum = digest(words);
	if (slot && sum == digests[page] && !table->recall) { /* mapd may be gone when a stopped program continues */
		return ABSENT | slot | history;
	}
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
	while (raw(SYS_madvise, workspace->staging, sizeof workspace->staging, MADV_DONTNEED) == -EINVAL) {
		if (raw(SYS_munlock, workspace->staging, sizeof workspace->staging)) { /* the program has called mlockall */
			return;
		}
	}
}

static bool must_stay(size_t page) {
	return chunks[page / (CHUNK / PAGE)].resident >> page % (CHUNK / PAGE) & 1;
}

/* evict removes pages that are marked LEAVING. */
static void evict(const uint32_t *pages, size_t n) {
	enum outcome outcomes[BATCH];
	bool refused = !can_move && has_pins();
	clear_staging();
	for (size_t i = 0, end; i < n && !refused; i = end) {
		for (end = i; end < n && pages[end] == pages[i] + (end - i) && !must_stay(pages[end]);) {
			end++;
		}
		if (end > i) {
			take(pages[i], end - i, workspace->staging[i], outcomes + i);
		} else {
			outcomes[end++] = UNMOVABLE;
		}
	}
	uint64_t before = table->queued;
	int64_t freed = 0;
	for (size_t i = 0; i < n; i++) {
		uint64_t old = table->entries[pages[i]], entry = ABSENT;
		if (refused || outcomes[i] == UNMOVABLE) {
			entry = PINNED | (old & SLOT), stuck++;
		} else if (outcomes[i] == MOVED) {
			entry = dispose(pages[i], old, (const uint64_t *)workspace->staging[i]);
		}
		freed += (old & STATE) == HERE;
		table->entries[pages[i]] = entry;
		if ((entry & STATE) == QUEUED) {
			table->queued++;
		}
	}
	table->left += n;
	table->resident -= freed;
	if (atomic_exchange(&table->awaited, 0) || table->queued != before) {
		nudge();
	}
}

/* choose advances the clock by at most one turn, and marks up to most pages that have no lives left. A group is VACANT again when
 * the hand has passed through it without meeting a resident page. */
static size_t choose(uint32_t *pages, size_t most, bool *any) {
	size_t n = 0, top = table->top;
	for (size_t passed = 0; n < most && passed < top; passed++, hand++) {
		if (hand >= top) {
			hand = 0;
		}
		_Atomic uint32_t *group = &table->groups[hand / GROUP];
		if (hand % GROUP == 0 && *group != OCCUPIED) {
			hand += GROUP - 1, passed += GROUP - 1;
			continue;
		}
		if (hand % GROUP == 0) {
			*group = VACANT;
		}
		uint64_t e = table->entries[hand];
		if ((e & STATE) != HERE) {
			continue;
		}
		if (*any = true, *group != OCCUPIED) {
			*group = OCCUPIED;
		}
		if (!(e & FILLING) && atomic_compare_exchange_strong(&table->entries[hand], &e, e & LIVES ? e - LIFE : e | LEAVING) &&
		    !(e & LIVES)) {
			pages[n++] = (uint32_t)hand;
		}
	}
	return n;
}

/* choose_behind marks up to most pages that a long scan has passed. */
static size_t choose_behind(uint32_t *pages, size_t most) {
	static uint64_t taken, page, end;
	size_t n = 0;
	while (n < most && (page < end || taken != table->spent)) {
		if (page == end) {
			taken = table->spent - taken > BEHIND ? table->spent - BEHIND : taken;
			uint64_t range = table->behind[taken++ % BEHIND];
			page = range & SLOT, end = page + (range >> 32);
			continue;
		}
		uint64_t e = page < table->top ? table->entries[page] : ABSENT;
		if ((e & (STATE | FILLING | LEAVING)) == HERE && atomic_compare_exchange_strong(&table->entries[page], &e, e | LEAVING)) {
			pages[n++] = (uint32_t)page;
		}
		page++;
	}
	return n;
}

/* may_evict returns how many pages the next batch may have. The caller has set evicting, so whoever sets paused or recall and
 * then finds evicting clear knows that no page is leaving. */
static size_t may_evict(void) {
	size_t room = table->ring - (table->queued - table->stored);
	return table->paused || table->recall ? 0 : room < BATCH ? room : BATCH;
}

static void end_batch(void) {
	table->evicting = 0;
	if (table->paused) {
		futex_wake(&table->evicting);
	}
}

/* shed evicts one batch if too many pages are resident, and reports whether it should be called again. */
static bool shed(void) {
	uint32_t pages[BATCH];
	int64_t excess = table->resident + table->coming - (int64_t)table->target;
	bool any = false;
	if (excess <= 0) {
		return false;
	}
	table->evicting = 1;
	size_t most = may_evict(), n = choose_behind(pages, most);
	if (n == 0) {
		n = choose(pages, most < (size_t)excess ? most : (size_t)excess, &any);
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
	for (size_t page = 0, most = 1; most > 0 && page < table->top;) {
		uint32_t pages[BATCH];
		size_t n = 0;
		table->evicting = 1;
		for (most = may_evict(); n < most && page < table->top; page++) {
			uint64_t e = table->groups[page / GROUP] == UNUSED ? ABSENT : table->entries[page];
			if ((e & (STATE | FILLING)) == PINNED && atomic_compare_exchange_strong(&table->entries[page], &e, e | LEAVING)) {
				pages[n++] = (uint32_t)page;
			}
		}
		if (n > 0) {
			evict(pages, n);
		}
		end_batch();
		stuck += most == 0;
	}
	due = began + POLL_US + 50 * (now_us() - began);
}

/* cover registers or unregisters pages. It skips those over which the program has mapped a file, for which the kernel would
 * refuse the whole range. The first page of the heap is never allocated. */
static bool cover(unsigned long request, char *start, size_t size) {
	struct uffdio_register r = {.range = {(uintptr_t)start, size}, .mode = UFFDIO_REGISTER_MODE_MISSING};
	long result = raw(SYS_ioctl, evictor.uffd, request, &r);
	size_t half = size / PAGE / 2 * PAGE;
	if (result != -EINVAL || half == 0) {
		return result == 0 || (result == -EINVAL && start != heap_base);
	}
	return cover(request, start, half) && cover(request, start + half, size - half);
}

/* evict_register sends the faults of the heap's new pages to mapd. */
bool evict_register(void) {
	size_t from = evictor.watched, to = evictor.mapped;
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

/* evict_finish ends paging. Pages in the outbox return to the heap, and those that only mapd could have fetched raise SIGBUS. */
void evict_finish(void) {
	static const char lost[] =
		"dmalloc: pages of this program's heap are lost, because the mapd of its node has exited or could not return them; accessing them raises SIGBUS\n";
	bool warned = false;
	for (size_t page = 0; page < table->top; page++) {
		if (table->groups[page / GROUP] == UNUSED) {
			continue;
		}
		uint64_t e = table->entries[page];
		if (!atomic_compare_exchange_strong(&table->entries[page], &e, e | FILLING)) { /* it has just been discarded */
			continue;
		}
		uint64_t args[5] = {(uintptr_t)page_at(page), (uintptr_t)table->outbox[(e & SLOT) % table->ring], PAGE};
		if ((e & STATE) == QUEUED) {
			while (raw(SYS_ioctl, evictor.uffd, UFFDIO_COPY, args) == -ENOMEM) {
				futex_wait(&table->wakeups, table->wakeups, 1000);
			}
		}
		args[1] = PAGE, args[2] = 0;
		if ((e & STATE) == ABSENT && e & SLOT) {
			if (!warned) { /* first, because a thread that waits for the page dies at once */
				write_stderr(lost, sizeof lost - 1);
			}
			warned = true;
			raw(SYS_ioctl, evictor.uffd, IOCTL_POISON, args);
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
	struct pollfd p = {evictor.line, POLLRDHUP, 0};
	return raw(SYS_ppoll, &p, 1, &(struct timespec){0}) > 0;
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
			return evict_finish();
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

int evict_thread(void *started) {
	unsigned low = (unsigned)(evictor.line < evictor.uffd ? evictor.line : evictor.uffd),
			 high = (unsigned)(evictor.line + evictor.uffd) - low;
	raw(SYS_prctl, PR_SET_NAME, "dmalloc-evictor");
	bool own = raw(SYS_close_range, high + 1, ~0U, CLOSE_UNSHARE) == 0;
	if (own && low > 0) {
		raw(SYS_close_range, 0, low - 1);
	}
	if (own && low + 1 < high) {
		raw(SYS_close_range, low + 1, high - 1);
	}
	*(_Atomic uint32_t *)started = own ? ACCEPTED : REFUSED;
	futex_wake(started);
	if (own) {
		evict_until_done();
	}
	return 0;
}
