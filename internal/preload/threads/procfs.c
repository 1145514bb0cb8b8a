/* The kernel reads a process's arguments and environment only from anonymous memory, which the stack is not once it is in the
 * heap. Rank 0 therefore points its kernel to a private copy. */
#include "procfs.h"
#include "home.h"
#include "rpc.h"
#include "thread.h"

#include <elf.h>
#include <sys/prctl.h>

/* The strings of the arguments, directly followed by those of the environment. Only rank 0 uses this. */
static struct {
	const char *original;
	char *copy; /* NULL if the kernel has not accepted it */
	size_t size;
} strings;

uint64_t parse_digits(const char *text) {
	uint64_t number = 0;
	for (const char *c = text; *c >= '0' && *c <= '9'; c++) {
		number = 10 * number + (uint64_t)(*c - '0');
	}
	return number;
}

bool read_stat(long pid, uint64_t fields[STAT_FIELDS]) {
	char path[32];
	snprintf(path, sizeof path, "/proc/%ld/stat", pid);
	long fd = raw(SYS_open, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) {
		return false;
	}
	char text[1200] = "";
	raw(SYS_read, fd, text, sizeof text - 1);
	raw(SYS_close, fd);

	/* The second field is the program's name in parentheses. It may contain any character. */
	const char *rest = strrchr(text, ')');
	for (int field = 3; field < STAT_FIELDS; field++) {
		rest = rest ? strchr(rest, ' ') : NULL;
		if (!rest) {
			return false;
		}
		rest++;
		fields[field] = parse_digits(rest);
	}
	return true;
}

void path_of(int fd, struct path *path) {
	char link[32];
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	memset(path, 0, sizeof *path);
	HOME(SYS_readlink, (long)link, (long)path->text, sizeof path->text - 1);
}

/* read_start reads the first bytes of one of rank 0's files. After an error, the buffer is unchanged. */
static void read_start(const char *path, void *buffer, size_t size) {
	long fd = HOME(SYS_open, (long)path, O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		HOME(SYS_read, fd, (long)buffer, (long)size);
		HOME(SYS_close, fd);
	}
}

const char *script_name(void) {
	/* The kernel records the path that was given to exec, even though it then runs the interpreter. */
	Elf64_auxv_t entries[64] = {0};
	read_start("/proc/self/auxv", entries, sizeof entries);
	const char *path = NULL;
	for (size_t i = 0; i < COUNT(entries); i++) {
		if (entries[i].a_type == AT_EXECFN) {
			path = (char *)entries[i].a_un.a_val;
		}
	}

	char start[3] = "";
	read_start(path, start, sizeof start - 1);
	return strcmp(start, "#!") == 0 ? path : NULL;
}

void copy_arguments(void) {
	uint64_t stat[STAT_FIELDS];
	if (!read_stat(raw(SYS_getpid, 0), stat)) {
		return;
	}
	strings.original = (char *)stat[STAT_ARGUMENTS_START];
	strings.size = stat[STAT_ENVIRONMENT_END] - stat[STAT_ARGUMENTS_START];
	char *copy = memcpy(private_alloc(strings.size), strings.original, strings.size);

	/* Only the call that sets all addresses at once needs no privilege. */
	uint64_t shift = (uintptr_t)copy - (uintptr_t)strings.original;
	struct prctl_mm_map layout = {
		.start_code = stat[STAT_CODE_START],
		.end_code = stat[STAT_CODE_END],
		.start_data = stat[STAT_DATA_START],
		.end_data = stat[STAT_DATA_END],
		.start_brk = stat[STAT_BREAK_START],
		.brk = (uint64_t)raw(SYS_brk, 0),
		.start_stack = stat[STAT_STACK_START],
		.arg_start = stat[STAT_ARGUMENTS_START] + shift,
		.arg_end = stat[STAT_ARGUMENTS_END] + shift,
		.env_start = stat[STAT_ENVIRONMENT_START] + shift,
		.env_end = stat[STAT_ENVIRONMENT_END] + shift,
		.exe_fd = UINT32_MAX, /* unchanged */
	};
	if (raw(SYS_prctl, PR_SET_MM, PR_SET_MM_MAP, &layout, sizeof layout) == 0) {
		strings.copy = copy;
	}
}

/* update_copy returns whether there is a copy. */
static long update_copy(struct rpc *call) {
	(void)call;
	if (!strings.copy) {
		return false;
	}
	memcpy(strings.copy, strings.original, strings.size);
	return true;
}

void update_arguments(const char *opened, int fd) {
	const char *slash = strrchr(opened, '/');
	const char *name = slash ? slash + 1 : opened;
	bool may_show_strings = strcmp(name, "cmdline") == 0 || strcmp(name, "environ") == 0;
	if (!may_show_strings || CALL(0, update_copy, 0)) {
		return;
	}

	char own_directory[32];
	struct path path;
	snprintf(own_directory, sizeof own_directory, "/proc/%d/", program_id());
	path_of(fd, &path);
	if (strncmp(path.text, own_directory, strlen(own_directory)) == 0) {
		refuse("it opens /proc/self/%s, which needs a kernel with CONFIG_CHECKPOINT_RESTORE", name);
	}
}
