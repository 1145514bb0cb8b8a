#include "image.h"
#include "clocks.h"
#include "mappings.h"
#include "signals.h"
#include "worker.h"

#include <elf.h>
#include <sys/prctl.h>
#include <sys/resource.h>

enum { MAX_PARTS = 8192, MAX_LINE = 512, UNLIMITED_STACK = 64 << 20, SIGNAL_STACK = 64 << 10 };

#define HEAP_END ((uintptr_t)0x540000000000)

/* A part is a line of /proc/self/maps. Adjacent parts of one object share a run of the heap. */
struct part {
	char *start, *end, *copy;
	char *used; /* where its contents begin */
	int prot;
	bool file, continues;
	char name[48];
};

static SHARED struct {
	PAGED struct part *parts;
	size_t count, tls_span;
	struct part vdso, relocated; /* they are copied to each rank, not shared */
	char name[16];
} image;

static struct part *parts; /* on rank 0, before it has published them */
static size_t count;
static char *stack_limit;

extern const Elf64_Ehdr __ehdr_start __attribute__((visibility("hidden")));

static size_t size_of(const struct part *p) {
	return (size_t)(p->end - p->start);
}

static void on_overflow(int signal, siginfo_t *info, void *context) {
	(void)signal, (void)context;
	if ((uintptr_t)(stack_limit - (char *)info->si_addr) < 16 * (uintptr_t)UNLIMITED_STACK) {
		refuse("its main thread needs more than %d MiB of stack, which cannot be unlimited; set ulimit -s to a size",
		       UNLIMITED_STACK >> 20);
	}
	if (info->si_code <= 0) { /* it is not a fault, so returning would not repeat it */
		raw(SYS_tkill, raw(SYS_gettid, 0), SIGSEGV);
	}
}

/* The stack cannot grow once it has moved, so it gets its full size now. */
static void extend_stack(struct part *p) {
	struct rlimit limit;
	getrlimit(RLIMIT_STACK, &limit);
	p->start = stack_limit = p->end - (limit.rlim_cur == RLIM_INFINITY ? UNLIMITED_STACK : ROUND(limit.rlim_cur, PAGE));
	if (limit.rlim_cur == RLIM_INFINITY) {
		raw(SYS_sigaltstack, (&(stack_t){.ss_sp = private_alloc(SIGNAL_STACK), .ss_size = SIGNAL_STACK}), NULL);
		catch_signal(SIGSEGV, on_overflow, SA_ONSTACK | SA_RESETHAND);
	}
}

static void survey_line(const char *line) {
	struct part p = {0};
	char rights[5] = "";
	int at = 0;
	if (sscanf(line, "%p-%p %4s %*s %*s %*s %n", (void **)&p.start, (void **)&p.end, rights, &at) < 3 || count == MAX_PARTS) {
		refuse("it has more than %d mappings, or /proc/self/maps cannot be read", MAX_PARTS);
	}
	const char *name = line + at, *slash = strrchr(name, '/');
	snprintf(p.name, sizeof p.name, "%s", slash ? slash + 1 : name);
	p.prot = (rights[0] == 'r' ? PROT_READ : 0) | (rights[1] == 'w' ? PROT_WRITE : 0) | (rights[2] == 'x' ? PROT_EXEC : 0);
	p.file = *name == '/';
	p.used = p.prot & PROT_READ ? p.start : p.end;
	if (strcmp(name, "[vdso]") == 0) {
		image.vdso = p;
	}
	if (strncmp(name, "[v", 2) == 0 || ((uintptr_t)p.start >= LIBRARY && (uintptr_t)p.start < HEAP_END)) {
		return;
	}
	if (strcmp(name, "[stack]") == 0) {
		extend_stack(&p);
	}
	p.continues = count > 0 && parts[count - 1].end == p.start && (!*name || strcmp(p.name, parts[count - 1].name) == 0);
	parts[count++] = p;
}

void image_survey(void) {
	size_t size = MAX_PARTS * MAX_LINE, length = 0;
	char *text = private_alloc(size);
	parts = private_alloc(MAX_PARTS * sizeof *parts);
	long fd = raw(SYS_open, "/proc/self/maps", O_RDONLY | O_CLOEXEC);
	if (fd < 0) {
		refuse("/proc is not mounted");
	}
	for (long n; (n = raw(SYS_read, fd, text + length, size - 1 - length)) > 0;) {
		length += (size_t)n;
	}
	raw(SYS_close, fd);
	for (char *line = text, *end; (end = strchr(line, '\n')); line = end + 1) {
		*end = 0;
		survey_line(line);
	}
	sys_munmap(text, size);
	image.tls_span = tls_span;
}

static bool is_zero(const char *page) {
	for (size_t i = 0; i < PAGE / 8; i++) {
		if (((const uint64_t *)page)[i]) {
			return false;
		}
	}
	return true;
}

static void copy_part(struct part *p, char *to) {
	p->copy = to;
	for (char *page = p->used; page < p->end; page += PAGE) {
		if (!is_zero(page)) {
			memcpy(to + (page - p->start), page, PAGE);
		}
	}
}

/* object_end returns the first part after those of an object. */
static struct part *object_end(struct part *p, struct part *end) {
	while (++p < end && p->continues) {
	}
	return p;
}

/* The loader has written the addresses of the program's C library here, and the offset of this library's thread-local storage. */
static struct part relocated_part(void) {
	const Elf64_Phdr *s = (const Elf64_Phdr *)((const char *)&__ehdr_start + __ehdr_start.e_phoff);
	while (s->p_type != PT_GNU_RELRO) {
		s++;
	}
	char *start = (char *)(s->p_vaddr / PAGE * PAGE);
	return (struct part){.start = start, .used = start, .end = (char *)((s->p_vaddr + s->p_memsz) / PAGE * PAGE)};
}

void image_publish(void) {
	for (struct part *first = parts, *end; first < parts + count; first = end) {
		char label[96];
		end = object_end(first, parts + count);
		snprintf(label, sizeof label, "%s%s",
		         first->file                   ? "the global variables of "
		         : first->start == stack_limit ? "the main thread's stack"
		                                       : "the loader's memory",
		         first->file ? first->name : "");
		char *copy = new_pages((size_t)(end[-1].end - first->start), label);
		for (struct part *p = first; p < end; p++) {
			copy_part(p, copy + (p->start - first->start));
			note_mapping(p->start, p->end, p->prot, p->file);
		}
	}
	image.relocated = relocated_part();
	char *rest = new_pages(size_of(&image.vdso) + size_of(&image.relocated) + count * sizeof *parts, "dmalloc's own data");
	copy_part(&image.vdso, rest);
	copy_part(&image.relocated, rest += size_of(&image.vdso));
	image.parts = memcpy(rest + size_of(&image.relocated), parts, count * sizeof *parts);
	image.count = count;
	raw(SYS_prctl, PR_GET_NAME, image.name);
}

/* adopt replaces private pages with a copy of rank 0's, and leaves them writable. */
static void adopt(const struct part *p) {
	if (sys_mmap(p->start, size_of(p), PROT_READ | PROT_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == MAP_FAILED) {
		refuse("rank %d cannot map memory at %p: %s", rank, (void *)p->start, strerrordesc_np(errno));
	}
	memcpy(p->start, p->copy, size_of(p));
}

void image_map(void) {
	for (struct part *first = image.parts, *end; first < image.parts + image.count; first = end) {
		end = object_end(first, image.parts + image.count);
		alias(first->start, first->copy, (size_t)(end[-1].end - first->start));
		for (struct part *p = first; p < end; p++) {
			if (raw(SYS_mprotect, p->start, size_of(p), p->prot)) {
				refuse("the host of rank %d does not let it run code from shared memory; check its SELinux or AppArmor rules",
				       rank);
			}
		}
	}
	if (rank == 0) {
		return;
	}
	if (image.vdso.start) {
		adopt(&image.vdso);
		redirect_vdso(image.vdso.start);
		raw(SYS_mprotect, image.vdso.start, size_of(&image.vdso), PROT_READ | PROT_EXEC);
	}
	raw(SYS_mprotect, image.relocated.start, size_of(&image.relocated), PROT_READ | PROT_WRITE);
	memcpy(image.relocated.start, image.relocated.copy, size_of(&image.relocated));
	raw(SYS_prctl, PR_SET_NAME, image.name);
	long fd = raw(SYS_open, "/proc/self/comm", O_WRONLY | O_CLOEXEC); /* the name of the first thread, which `maps` and ps show */
	raw(SYS_write, fd, image.name, strlen(image.name));
	raw(SYS_close, fd);
}

size_t image_tls_span(void) {
	return image.tls_span;
}
