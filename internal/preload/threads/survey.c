/* Reads /proc/self/maps. */
#include "survey.h"
#include "main_stack.h"
#include "procfs.h"
#include "sparse.h"

enum {
	MAX_PARTS = 8192,
	MAX_LINE = 512, /* the space for each line of /proc/self/maps, on average */
};

/* The addresses from SPARSE_BASE up to here are dmalloc's: a sparse heap, the library, its private memory, and other heaps. */
#define HEAP_END ((uintptr_t)0x540000000000)

struct survey survey;

/* parse_rights converts a text such as "r-xp". */
static int parse_rights(const char *rights) {
	int prot = PROT_NONE;
	if (rights[0] == 'r') {
		prot |= PROT_READ;
	}
	if (rights[1] == 'w') {
		prot |= PROT_WRITE;
	}
	if (rights[2] == 'x') {
		prot |= PROT_EXEC;
	}
	return prot;
}

/* continues_object reports whether a part belongs to the object of the previous one. A part without a path, such as the zeroed
 * variables of a library, does if it follows directly. */
static bool continues_object(const struct part *part, const char *path) {
	if (survey.count == 0) {
		return false;
	}
	const struct part *previous = &survey.parts[survey.count - 1];
	if (previous->end != part->start) {
		return false;
	}
	return *path == 0 || strcmp(part->name, previous->name) == 0;
}

/* A line has the fields START-END RIGHTS OFFSET DEVICE INODE PATH. The path may be empty, or a name such as [stack]. */
static void survey_line(const char *line) {
	static char *last_end;
	struct part part = {0};
	char rights[5] = "";
	int path_offset = 0;
	int fields = sscanf(line, "%p-%p %4s %*s %*s %*s %n", (void **)&part.start, (void **)&part.end, rights, &path_offset);
	if (fields < 3 || survey.count == MAX_PARTS) {
		refuse("it has more than %d mappings, or /proc/self/maps cannot be read", MAX_PARTS);
	}

	char *free_from = last_end;
	last_end = part.end;

	const char *path = line + path_offset;
	const char *slash = strrchr(path, '/');
	snprintf(part.name, sizeof part.name, "%s", slash ? slash + 1 : path);
	part.prot = parse_rights(rights);
	part.file = *path == '/';
	part.contents = (part.prot & PROT_READ) ? part.start : part.end;

	if (strcmp(path, "[vdso]") == 0) {
		survey.vdso = part;
	}
	bool of_kernel = strncmp(path, "[v", 2) == 0; /* [vdso], [vvar], [vsyscall] and the like */
	bool of_dmalloc = (uintptr_t)part.start >= SPARSE_BASE && (uintptr_t)part.start < HEAP_END;
	if (of_kernel || of_dmalloc) {
		return;
	}

	if (strcmp(path, "[stack]") == 0) {
		part.start = main_stack_start(free_from, part.end, part.prot);
		survey.stack_limit = part.start;
	}
	part.continues = continues_object(&part, path);
	survey.parts[survey.count] = part;
	survey.count++;
}

/* read_maps fills a zeroed buffer, and leaves at least its last byte as the terminator. */
static void read_maps(char *text, size_t size) {
	long fd = raw(SYS_open, "/proc/self/maps", O_RDONLY | O_CLOEXEC);
	if (fd < 0) {
		refuse("/proc is not mounted");
	}

	size_t length = 0;
	for (;;) {
		long n = raw(SYS_read, fd, text + length, size - 1 - length);
		if (n <= 0) {
			break; /* the file has ended, or the buffer is full */
		}
		length += (size_t)n;
	}
	raw(SYS_close, fd);
}

void survey_memory(void) {
	size_t size = MAX_PARTS * MAX_LINE;
	char *text = private_alloc(size);
	survey.parts = private_alloc(MAX_PARTS * sizeof *survey.parts);
	read_maps(text, size);

	char *line = text;
	for (char *end = strchr(line, '\n'); end; end = strchr(line, '\n')) {
		*end = 0;
		survey_line(line);
		line = end + 1;
	}
	sys_munmap(text, size);

	copy_arguments();
}
