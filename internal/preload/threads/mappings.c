#include "mappings.h"
#include "dmalloc.h"
#include "home.h"
#include "rpc.h"

#define READ_WRITE (PROT_READ | PROT_WRITE)

enum { DONTNEED_LOCKED = 24, LAST_HINT = 25 }; /* kinds of advice */
enum { NEAR_STACK = 64 << 10 };

/* A range of pages with one protection. Pages that were unmapped stay in the table until their whole run can be freed. */
struct mapping {
	char *start, *end;
	struct run *run; /* NULL if the program had the pages at its start */
	int prot;
	bool file, unmapped;
};

static SHARED struct {
	PAGED pthread_mutex_t lock;
	struct mapping *all; /* in address order */
	size_t count, capacity;
} table;

void refuse_allocation(size_t size, const char *what) {
	refuse("it needs another %zu KiB for %s: %s", ROUND(size, 1024) / 1024, what, last_error());
}

char *new_pages(size_t size, const char *label) {
	struct run header = {.units = units_for(size)};
	snprintf((char *)header.states, sizeof header.states, "%s", label);
	struct run *r = run_alloc(&header, true);
	if (!r) {
		refuse_allocation(size, label);
	}
	return (char *)(r + 1);
}

/* search returns the index of the first mapping that ends after an address. */
static size_t search(const char *address) {
	size_t low = 0;
	for (size_t high = table.count; low < high;) {
		size_t middle = (low + high) / 2;
		if (table.all[middle].end <= address) {
			low = middle + 1;
		} else {
			high = middle;
		}
	}
	return low;
}

static void insert(size_t i, struct mapping m) {
	if (table.count == table.capacity &&
	    !(table.all = dm_realloc(table.all, (table.capacity = 2 * table.count + 64) * sizeof m))) {
		refuse_allocation(table.capacity * sizeof m, "the list of its mappings");
	}
	memmove(table.all + i + 1, table.all + i, (table.count++ - i) * sizeof m);
	table.all[i] = m;
}

void note_mapping(char *start, char *end, int prot, bool file) {
	insert(search(start), (struct mapping){start, end, NULL, prot, file, false});
}

/* split makes sure that no mapping spans an address. It returns the index of the first mapping after it. */
static size_t split(char *address) {
	size_t i = search(address);
	if (i == table.count || table.all[i].start >= address) {
		return i;
	}
	insert(i, table.all[i]);
	table.all[i].end = table.all[i + 1].start = address;
	return i + 1;
}

/* A range is the mappings between two addresses. It is valid until the table changes again. */
struct range {
	struct mapping *first, *end;
	bool whole; /* no page between the addresses is missing from the table */
};

static struct range range_of(char *start, size_t size) {
	size_t first = split(start), end = split(start + size), covered = 0;
	for (size_t i = first; i < end; i++) {
		covered += (size_t)(table.all[i].end - table.all[i].start);
	}
	return (struct range){table.all + first, table.all + end, covered == size};
}

static bool in_arena(const char *start, size_t size) {
	struct arena *a = arena_of((uintptr_t)start);
	return a->base && start > a->base && arena_contains(a, (size_t)(start - a->base) + size - 1);
}

static long protect_everywhere(char *start, size_t size, int prot) {
	long result = raw(SYS_mprotect, start, size, prot);
	if (result == 0 && BROADCAST(rpc_syscall, SYS_mprotect, (long)start, (long)size, prot)) {
		refuse("another rank cannot change the protection of the memory at %p; raise vm.max_map_count on its host",
		       (void *)start);
	}
	return result;
}

static long protect(struct range r, int prot) {
	bool changes = false;
	for (struct mapping *m = r.first; m < r.end; m++) {
		changes |= m->prot != prot;
	}
	long result = changes ? protect_everywhere(r.first->start, (size_t)(r.end[-1].end - r.first->start), prot) : 0;
	for (struct mapping *m = r.first; m < r.end && result == 0; m++) {
		m->prot = prot;
	}
	return result;
}

static void clear(const struct mapping *m) {
	size_t size = (size_t)(m->end - m->start);
	if (m->prot != READ_WRITE) {
		raw(SYS_mprotect, m->start, size, READ_WRITE);
	}
	memset(m->start, 0, size);
	if (m->prot != READ_WRITE) {
		raw(SYS_mprotect, m->start, size, m->prot);
	}
}

/* free_if_unmapped frees the run of a mapping if the program has unmapped all of it. It returns the index after the run. */
static size_t free_if_unmapped(size_t i) {
	struct run *run = table.all[i].run;
	size_t first = run ? search((char *)run) : i, end = first;
	bool unmapped = run != NULL;
	while (end < table.count && (run ? table.all[end].run == run : end == i)) {
		unmapped &= table.all[end++].unmapped;
	}
	if (!unmapped) {
		return end;
	}
	protect((struct range){table.all + first, table.all + end, true}, READ_WRITE);
	memmove(table.all + first, table.all + end, (table.count - end) * sizeof *table.all);
	table.count -= end - first;
	run_free(run);
	return first;
}

static void unmap(char *start, size_t size) {
	struct range r = range_of(start, size);
	for (struct mapping *m = r.first; m < r.end; m++) {
		m->unmapped = true;
	}
	for (size_t i = search(start); i < table.count && table.all[i].start < start + size;) {
		i = free_if_unmapped(i);
	}
}

static char *add(size_t size, const char *label) {
	char *start = new_pages(size, label);
	insert(search(start), (struct mapping){start, start + size, (struct run *)start - 1, READ_WRITE, false, false});
	return start;
}

static long check_file(int fd, int prot, int flags) {
	struct stat s;
	long mode = HOME(SYS_fcntl, fd, F_GETFL), result = mode < 0 ? mode : HOME(SYS_fstat, fd, (long)&s);
	if (result < 0) {
		return result;
	}
	bool shared = (flags & MAP_TYPE) != MAP_PRIVATE, writable = (mode & O_ACCMODE) == O_RDWR;
	if ((mode & O_ACCMODE) == O_WRONLY || (shared && prot & PROT_WRITE && !writable)) {
		return -EACCES;
	}
	if (S_ISCHR(s.st_mode) || S_ISBLK(s.st_mode)) {
		refuse("it maps a device with mmap");
	}
	if (!S_ISREG(s.st_mode)) {
		return -ENODEV;
	}
	if (!shared || !writable) {
		return 0;
	}
	char link[32], path[200] = "";
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	HOME(SYS_readlink, (long)link, (long)path, sizeof path - 1);
	refuse("it maps the file %s, which is open for writing, with MAP_SHARED", path);
}

static void read_file_into(char *start, size_t size, int fd, long offset) {
	for (long done = 0, n = 1; (size_t)done < size && n > 0; done += n) {
		if ((n = HOME(SYS_pread64, fd, (long)(start + done), (long)size - done, offset + done)) < 0) {
			refuse("a file that it maps with mmap cannot be read: %s", strerrordesc_np((int)-n));
		}
	}
}

static long map(char *start, size_t size, int prot, int flags, int fd, long offset) {
	bool file = !(flags & MAP_ANONYMOUS);
	if (!(flags & MAP_FIXED)) {
		start = add(size, flags & MAP_STACK ? "a thread's stack" : file ? "a mapped file" : "memory from mmap");
	}
	struct range r = range_of(start, size);
	if (!r.whole) {
		refuse("it maps memory at an address of its own choice (MAP_FIXED at %p)", (void *)start);
	}
	if (file) {
		protect(r, READ_WRITE);
	}
	for (struct mapping *m = r.first; m < r.end; m++) {
		if (flags & MAP_FIXED) {
			clear(m);
		}
		m->file = file;
		m->unmapped = false;
	}
	if (file) {
		read_file_into(start, size, fd, offset);
	}
	return protect(r, prot) ?: (long)start;
}

/* locked runs a handler whose first two arguments are a range of pages, with the size rounded up. */
static long locked(struct trap *t, long (*change)(char *start, size_t size, const long *rest)) {
	if ((uintptr_t)t->args[0] % PAGE) {
		return -EINVAL;
	}
	if ((size_t)t->args[1] >= IMPOSSIBLE) {
		return -ENOMEM;
	}
	pthread_mutex_lock(&table.lock);
	long result = change((char *)t->args[0], ROUND((size_t)t->args[1], PAGE), t->args + 2);
	pthread_mutex_unlock(&table.lock);
	return result;
}

static long change_mmap(char *start, size_t size, const long *a) {
	return map(start, size, (int)a[0], (int)a[1], (int)a[2], a[3]);
}

long on_mmap(struct trap *t) {
	int flags = (int)t->args[3], type = flags & MAP_TYPE;
	if (!t->args[1] || (size_t)t->args[5] % PAGE || type == 0 || type > MAP_SHARED_VALIDATE) {
		return -EINVAL;
	}
	if (flags & MAP_HUGETLB) { /* as on a machine that has reserved no huge pages */
		return -ENOMEM;
	}
	if (flags & (MAP_FIXED_NOREPLACE | MAP_32BIT | MAP_GROWSDOWN)) {
		refuse("it calls mmap with MAP_FIXED_NOREPLACE, MAP_32BIT or MAP_GROWSDOWN");
	}
	if (!(flags & MAP_FIXED)) {
		t->args[0] = 0;
	}
	return (flags & MAP_ANONYMOUS ? 0 : check_file((int)t->args[4], (int)t->args[2], flags)) ?: locked(t, change_mmap);
}

static long change_munmap(char *start, size_t size, const long *a) {
	(void)a;
	unmap(start, size);
	return size ? 0 : -EINVAL;
}

long on_munmap(struct trap *t) {
	return locked(t, change_munmap);
}

static long change_mprotect(char *start, size_t size, const long *a) {
	if (a[0] & PROT_GROWSDOWN) {
		refuse("it loads a library that needs an executable stack; link that library with -z noexecstack");
	}
	struct range r = range_of(start, size);
	if (r.whole) {
		return protect(r, (int)a[0]);
	}
	return r.first == r.end && in_arena(start, size) ? protect_everywhere(start, size, (int)a[0]) : -ENOMEM;
}

long on_mprotect(struct trap *t) {
	return locked(t, change_mprotect);
}

static long change_mremap(char *start, size_t size, const long *a) {
	size_t new_size = ROUND((size_t)a[0], PAGE);
	struct range r = range_of(start, size);
	if (!r.whole || size == 0 || new_size == 0) {
		return r.whole ? -EINVAL : -EFAULT;
	}
	if (a[1] & ~MREMAP_MAYMOVE) {
		refuse("it calls mremap with MREMAP_FIXED or MREMAP_DONTUNMAP");
	}
	if (new_size <= size) {
		return unmap(start + new_size, size - new_size), (long)start;
	}
	if (!a[1] || new_size >= IMPOSSIBLE) {
		return -ENOMEM;
	}
	int prot = r.first->prot;
	if (r.first->file) {
		refuse("it enlarges the mapping of a file with mremap");
	}
	protect(r, prot | PROT_READ);
	long moved = map(NULL, new_size, READ_WRITE, MAP_ANONYMOUS, -1, 0);
	memcpy((char *)moved, start, size);
	protect(range_of((char *)moved, new_size), prot);
	unmap(start, size);
	return moved;
}

long on_mremap(struct trap *t) {
	return locked(t, change_mremap);
}

static long change_discard(char *start, size_t size, const long *a) {
	(void)a;
	struct range r = range_of(start, size);
	if (r.first == r.end && in_arena(start, size)) {
		return memset(start, 0, size), 0;
	}
	for (struct mapping *m = r.first; m < r.end; m++) {
		if (!m->file) {
			clear(m);
		} else if (m->prot & PROT_WRITE) {
			refuse("it discards its changes to a mapped file with MADV_DONTNEED");
		}
	}
	return r.whole ? 0 : -ENOMEM;
}

long on_madvise(struct trap *t) {
	int advice = (int)t->args[2];
	if (advice != MADV_DONTNEED && advice != MADV_REMOVE && advice != DONTNEED_LOCKED) {
		return advice >= 0 && advice <= LAST_HINT ? 0 : -EINVAL;
	}
	/* A thread that ends discards the unused part of its own stack, which nobody will read. */
	if ((uintptr_t)(t->context->uc_mcontext.gregs[REG_RSP] - t->args[0] - t->args[1]) < NEAR_STACK) {
		return 0;
	}
	return locked(t, change_discard);
}

long on_brk(struct trap *t) {
	if (t->args[0]) {
		refuse("it allocates memory with brk or sbrk; use malloc or mmap");
	}
	return CALL(0, rpc_syscall, SYS_brk);
}
