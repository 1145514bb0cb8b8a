/* Implements the calls on the address space with the table of mappings.h. The mapping of a file is a copy, made during mmap.
 * Only that of a scratch file is ever written back. */
#include "mmap.h"
#include "home.h"
#include "mappings.h"
#include "procfs.h"
#include "rpc.h"
#include "sparse.h"
#include "scratch.h"

/* Advice of madvise that older headers lack. */
enum {
	DONTNEED_LOCKED = 24,
	LAST_ADVICE = 25, /* MADV_COLLAPSE */
};

enum {
	NEAR_STACK = 64 << 10, /* an ending thread discards its stack up to less than this distance below the stack pointer */
	CANCEL_SIGNAL = 32,    /* glibc's signal for pthread_cancel, which its functions do not let a program block */
};

/* A change does the work of a call whose first two arguments are an address and a size. It runs under the lock
 * of the mappings. */
typedef long change(char *start, size_t size, const struct trap *t);

/* run_locked checks the address and the size, rounds the size up to pages, and runs a change. */
static long run_locked(const struct trap *t, change *function) {
	char *start = (char *)t->args[0];
	size_t size = (size_t)t->args[1];

	if ((uintptr_t)start % PAGE != 0) {
		return -EINVAL;
	}
	if (size >= IMPOSSIBLE) {
		return -ENOMEM;
	}

	lock_mappings();
	long result = function(start, ROUND(size, PAGE), t);
	merge_mappings(start, ROUND(size, PAGE));
	unlock_mappings();
	return result;
}

/* is_from_malloc reports whether pages are in the heap, but in no mapping of mmap. */
static bool is_from_malloc(struct range range, const char *start, size_t size) {
	for (const struct mapping *m = range.first; m < range.end; m++) {
		if (!m->from_malloc) {
			return false;
		}
	}

	struct arena *arena = arena_of((uintptr_t)start);
	if (!arena->base || start <= arena->base) {
		return false;
	}
	size_t last_byte = (size_t)(start - arena->base) + size - 1;
	return arena_contains(arena, last_byte);
}

/* clear fills a mapping with zeros. A sparse heap frees its pages. Otherwise only this rank needs to write to it. */
static void clear(const struct mapping *m) {
	size_t size = (size_t)(m->end - m->start);
	if (heap_is_sparse && discard_pages(m->start, size)) {
		return;
	}

	bool restricted = m->prot != READ_WRITE;
	if (restricted) {
		raw(SYS_mprotect, m->start, size, READ_WRITE);
	}
	memset(m->start, 0, size);
	if (restricted) {
		raw(SYS_mprotect, m->start, size, m->prot);
	}
}

/* A source is the file of a mapping. */
struct source {
	int fd;
	long offset;
	uint64_t id; /* two files could have the same, which would only cause a refusal */
	bool scratch;
};

static _Noreturn void refuse_file(int fd, const char *how) {
	struct path path;
	path_of(fd, &path);
	refuse("it maps the file %s %s", path.text, how);
}

static bool is_readable(int prot) {
	return prot & READ_WRITE;
}

/* check_second_mapping refuses two mappings of one file if one of them can change it, because the other would not show that. */
static void check_second_mapping(const struct source *source) {
	if (!source->scratch && !maps_scratch_files()) {
		return;
	}
	const struct mapping *other = mapping_of_file(source->id);
	if (other && (other->scratch || source->scratch)) {
		refuse_file(source->fd, "twice, and at least once with MAP_SHARED while it is open for writing");
	}
}

/* Every Java runtime maps a file in which it publishes its counters for tools such as jps. If that fails, it silently keeps them
 * in private memory. */
static bool is_java_counters(int fd) {
	static const char prefix[] = "/tmp/hsperfdata_";
	struct path path;
	path_of(fd, &path);
	return strncmp(path.text, prefix, sizeof prefix - 1) == 0;
}

/* check_file completes a source. It returns 0 if a copy can stand in for a mapping of the file, or the error that the kernel
 * would return. It refuses the program if the mapping is valid, but needs the file itself. */
static long check_file(struct source *source, int prot, int flags) {
	int fd = source->fd;
	long mode = HOME(SYS_fcntl, fd, F_GETFL);
	if (mode < 0) {
		return mode;
	}
	struct stat file;
	long error = HOME(SYS_fstat, fd, (long)&file);
	if (error < 0) {
		return error;
	}

	bool shared = (flags & MAP_TYPE) != MAP_PRIVATE;
	bool writes_to_file = shared && (prot & PROT_WRITE);
	bool write_only = (mode & O_ACCMODE) == O_WRONLY;
	bool read_write = (mode & O_ACCMODE) == O_RDWR;
	if (write_only || (writes_to_file && !read_write)) {
		return -EACCES;
	}

	if (S_ISCHR(file.st_mode) || S_ISBLK(file.st_mode)) {
		refuse("it maps a device with mmap");
	}
	if (!S_ISREG(file.st_mode)) {
		return -ENODEV;
	}

	/* Even a read-only mapping of such a descriptor could be made writable later. */
	source->scratch = shared && read_write;
	if (source->scratch && is_java_counters(fd)) {
		return -ENODEV;
	}
	if (source->scratch && !is_scratch_file(fd)) {
		refuse_file(fd, "with MAP_SHARED while it is open for writing; that works only for a file that the program has created "
		                "in /dev/shm, and has not sent to another process");
	}
	if (source->scratch && ((flags & MAP_FIXED) || !is_readable(prot))) {
		refuse_file(fd, "with MAP_SHARED, and with MAP_FIXED or PROT_NONE");
	}

	source->id = file.st_ino ^ (file.st_dev << 32);
	check_second_mapping(source);
	return 0;
}

/* read_file_into copies a part of a file. The bytes after the end of the file remain zeros. */
static void read_file_into(char *start, size_t size, int fd, long offset) {
	long done = 0;
	while ((size_t)done < size) {
		long n = HOME(SYS_pread64, fd, (long)(start + done), (long)size - done, offset + done);
		if (n < 0) {
			refuse("a file that it maps with mmap cannot be read: %s", strerrordesc_np((int)-n));
		}
		if (n == 0) {
			return;
		}
		done += n;
	}
}

static const char *label_for(int flags) {
	if (flags & MAP_STACK) {
		return "a thread's stack";
	}
	return (flags & MAP_ANONYMOUS) ? "memory from mmap" : "a mapped file";
}

static bool has_scratch_file(struct range range) {
	for (const struct mapping *m = range.first; m < range.end; m++) {
		if (m->scratch) {
			return true;
		}
	}
	return false;
}

/* map is mmap with valid arguments. source is NULL for anonymous pages. MAP_FIXED can only replace pages that are in the table.
 */
static long map(char *start, size_t size, int prot, int flags, const struct source *source) {
	bool fixed = flags & MAP_FIXED;

	if (!fixed) {
		start = add_mapping(size, 0, label_for(flags));
	}
	struct range range = range_of(start, size);
	if (!range.whole || range.first->from_malloc) {
		refuse("it maps memory at an address of its own choice (MAP_FIXED at %p)", (void *)start);
	}
	if (has_scratch_file(range)) {
		refuse("it replaces a part of a file's MAP_SHARED mapping with MAP_FIXED");
	}

	/* Rank 0 will write the file's contents to the pages. */
	if (source) {
		protect(range, READ_WRITE);
	}
	for (struct mapping *m = range.first; m < range.end; m++) {
		if (fixed) {
			clear(m);
		}
		m->file = source != NULL;
		m->file_id = source ? source->id : 0;
		m->scratch = source && source->scratch;
		m->shared = (flags & MAP_TYPE) != MAP_PRIVATE;
		m->unmapped = false;
	}
	if (source && source->scratch) {
		map_scratch_file(start, size, source->fd, source->offset);
	} else if (source) {
		read_file_into(start, size, source->fd, source->offset);
	}

	long error = protect(range, prot);
	return error ? error : (long)start;
}

static long mmap_locked(char *start, size_t size, const struct trap *t) {
	int prot = (int)t->args[2];
	int flags = (int)t->args[3];
	struct source source = {.fd = (int)t->args[4], .offset = t->args[5]};

	if (flags & MAP_ANONYMOUS) {
		return map(start, size, prot, flags, NULL);
	}
	long error = check_file(&source, prot, flags);
	return error ? error : map(start, size, prot, flags, &source);
}

long on_mmap(struct trap *t) {
	long *address = &t->args[0];
	size_t size = (size_t)t->args[1];
	int flags = (int)t->args[3];
	size_t offset = (size_t)t->args[5];

	int type = flags & MAP_TYPE;
	bool valid_type = type != 0 && type <= MAP_SHARED_VALIDATE;
	if (size == 0 || offset % PAGE != 0 || !valid_type) {
		return -EINVAL;
	}
	if (flags & MAP_HUGETLB) {
		return -ENOMEM; /* as on a machine that has reserved no huge pages */
	}
	if (flags & MAP_FIXED_NOREPLACE) {
		refuse("it calls mmap with MAP_FIXED_NOREPLACE");
	}
	if (flags & MAP_32BIT) {
		refuse("it calls mmap with MAP_32BIT");
	}
	if (flags & MAP_GROWSDOWN) {
		refuse("it calls mmap with MAP_GROWSDOWN");
	}

	if (!(flags & MAP_FIXED)) {
		*address = 0; /* it is only a hint */
	}
	return run_locked(t, mmap_locked);
}

static long munmap_locked(char *start, size_t size, const struct trap *t) {
	(void)t;
	unmap(start, size);
	return size == 0 ? -EINVAL : 0;
}

long on_munmap(struct trap *t) {
	return run_locked(t, munmap_locked);
}

/* before_hole returns the mappings of a range from its start up to the first page that is not mapped. */
static struct range before_hole(struct range range, const char *start) {
	struct mapping *m = range.first;
	for (; m < range.end && m->start == start && !m->unmapped; m++) {
		start = m->end;
	}
	return (struct range){.first = range.first, .end = m, .whole = range.whole && m == range.end};
}

static long mprotect_locked(char *start, size_t size, const struct trap *t) {
	int prot = (int)t->args[2];

	/* The loader uses this flag to make the stack executable. */
	if (prot & PROT_GROWSDOWN) {
		refuse("it loads a library that needs an executable stack; link that library with -z noexecstack");
	}

	struct range range = range_of(start, size);
	if (size > 0 && is_from_malloc(range, start, size)) {
		return protect_blocks(start, size, prot);
	}

	/* The kernel too changes the pages before a hole, and then fails. */
	range = before_hole(range, start);
	if (has_scratch_file(range) && !is_readable(prot)) {
		refuse("it makes a file's MAP_SHARED mapping unreadable with mprotect");
	}
	long error = protect(range, prot);
	return range.whole ? error : -ENOMEM;
}

long on_mprotect(struct trap *t) {
	return run_locked(t, mprotect_locked);
}

/* grow_in_place extends an anonymous mapping over the unmapped pages that follow it in its run, if there are enough. */
static bool grow_in_place(struct mapping last, size_t added) {
	struct range range = range_of(last.end, added);
	if (!range.whole || !last.run) {
		return false;
	}
	for (const struct mapping *m = range.first; m < range.end; m++) {
		if (!m->unmapped || m->run != last.run) {
			return false;
		}
	}

	int flags = MAP_FIXED | MAP_ANONYMOUS | (last.shared ? MAP_SHARED : MAP_PRIVATE);
	return map(last.end, added, last.prot, flags, NULL) == (long)last.end;
}

/* grow_by_copying replaces anonymous pages with a larger mapping, and returns its address. */
static long grow_by_copying(char *start, size_t size, size_t new_size) {
	struct range range = range_of(start, size);
	struct mapping old = *range.first;
	protect(range, old.prot | PROT_READ);

	size_t spare = greatest(size + spare_for(size), new_size) - new_size;
	char *moved = add_mapping(new_size, spare, label_for(MAP_ANONYMOUS));
	memcpy(moved, start, size);
	range = range_of(moved, new_size);
	range.first->shared = old.shared;
	protect(range, old.prot);

	unmap(start, size);
	return (long)moved;
}

static long mremap_locked(char *start, size_t size, const struct trap *t) {
	size_t new_size = ROUND((size_t)t->args[2], PAGE);
	long flags = t->args[3];

	struct range range = range_of(start, size);
	if (!range.whole || (size > 0 && range.first->from_malloc)) {
		return -EFAULT;
	}
	if (has_hole(start, new_size > size ? size : PAGE)) { /* a mapping that shrinks may have holes after its first page */
		return -EFAULT;
	}
	if (size == 0 || new_size == 0) {
		return -EINVAL;
	}
	if (flags & ~MREMAP_MAYMOVE) {
		refuse("it calls mremap with %s", (flags & MREMAP_FIXED) ? "MREMAP_FIXED" : "MREMAP_DONTUNMAP");
	}

	if (new_size <= size) {
		unmap(start + new_size, size - new_size);
		return (long)start;
	}

	if (new_size >= IMPOSSIBLE) {
		return -ENOMEM;
	}
	struct mapping last = range.end[-1];
	if (!last.file && grow_in_place(last, new_size - size)) {
		return (long)start;
	}

	if (!(flags & MREMAP_MAYMOVE)) {
		return -ENOMEM;
	}
	if (last.file) {
		refuse("it enlarges the mapping of a file with mremap");
	}
	return grow_by_copying(start, size, new_size);
}

long on_mremap(struct trap *t) {
	return run_locked(t, mremap_locked);
}

/* clear_blocks fills pages from malloc with zeros. The range has those of them that are protected. */
static void clear_blocks(struct range range, char *start, size_t size) {
	char *next = start;
	for (const struct mapping *m = range.first; m < range.end; m++) {
		clear(&(struct mapping){.start = next, .end = m->start, .prot = READ_WRITE});
		clear(m);
		next = m->end;
	}
	clear(&(struct mapping){.start = next, .end = start + size, .prot = READ_WRITE});
}

/* After MADV_DONTNEED, private anonymous pages read as zeros, and those of a file read as the file. Only MADV_REMOVE changes
 * shared pages. */
static long discard_locked(char *start, size_t size, const struct trap *t) {
	int advice = (int)t->args[2];

	struct range range = range_of(start, size);
	if (is_from_malloc(range, start, size)) {
		clear_blocks(range, start, size);
		return 0;
	}

	for (struct mapping *m = range.first; m < range.end; m++) {
		bool keeps_contents = m->shared && advice != MADV_REMOVE;
		if (m->unmapped || keeps_contents) {
			continue;
		}
		if (!m->file || m->scratch) {
			clear(m);
		} else if (m->prot & PROT_WRITE) {
			refuse("it discards its changes to a mapped file with MADV_DONTNEED");
		}
	}
	return range.whole && !has_hole(start, size) ? 0 : -ENOMEM;
}

/* check_mapped is for the calls that change nothing here, but fail on a hole. */
static long check_mapped(char *start, size_t size, const struct trap *t) {
	(void)t;
	return has_hole(start, size) ? -ENOMEM : 0;
}

long on_madvise(struct trap *t) {
	uintptr_t start = (uintptr_t)t->args[0];
	size_t size = (size_t)t->args[1];
	int advice = (int)t->args[2];

	/* All other advice is treated as a hint, and ignored. */
	bool discards = advice == MADV_DONTNEED || advice == MADV_REMOVE || advice == DONTNEED_LOCKED;
	if (!discards) {
		bool known = advice >= 0 && advice <= LAST_ADVICE;
		return known ? run_locked(t, check_mapped) : -EINVAL;
	}

	/* When a thread ends, glibc blocks even its own signals, and discards the unused part of the stack. Nobody will read that, so
	 * clearing it would be wasted. */
	uintptr_t stack_pointer = (uintptr_t)t->context->uc_mcontext.gregs[REG_RSP];
	bool ends_just_below_stack = stack_pointer - (start + size) < NEAR_STACK;
	bool thread_is_ending = *t->mask & BIT(CANCEL_SIGNAL);
	if (ends_just_below_stack && thread_is_ending) {
		return 0;
	}
	return run_locked(t, discard_locked);
}

long on_msync(struct trap *t) {
	uintptr_t start = (uintptr_t)t->args[0];
	size_t size = (size_t)t->args[1];
	int flags = (int)t->args[2];

	/* The kernel has nothing to write, but it checks the arguments, and the addresses outside the heap. */
	long error = raw(SYS_msync, start, size, flags);
	if (error == -EINVAL) {
		return error;
	}

	save_scratch_files(start, start + size);
	return error ? error : run_locked(t, check_mapped);
}

/* The program may ask where its break is, but cannot move it. */
long on_brk(struct trap *t) {
	long new_break = t->args[0];

	if (new_break != 0) {
		refuse("it allocates memory with brk or sbrk; use malloc or mmap");
	}
	return CALL(0, rpc_syscall, SYS_brk);
}
