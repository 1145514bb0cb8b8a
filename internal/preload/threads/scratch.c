/* Keeps everyone away from a scratch file while its contents are in the heap. There are two ways to reach the file:
 *
 *   - By opening it. Rank 0 holds a write lease (fcntl's F_SETLEASE), which the kernel grants only if the file is open nowhere
 * else. A later open, by any process, blocks and signals a worker, the file's keeper.
 *   - Through the program's descriptor. A second seccomp filter traps the calls on file contents on rank 0 too.
 *
 * The library keeps no descriptor, which the program could close. Its own mapping of the file keeps the lease alive. */
#include "scratch.h"
#include "descriptors.h"
#include "home.h"
#include "procfs.h"
#include "rpc.h"
#include "worker.h"

#include <dirent.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/socket.h>

/* The mark of an open file is its signal (F_SETSIG), so all copies of a descriptor have the same mark. */
enum mark {
	ORDINARY = 0,
	CREATED = SIGIO, /* this has the same effect as 0 */
	MAPPED = SIGSYS, /* the signal that the keeper waits for */
};

enum {
	POPULATE_WRITE = 23, /* MADV_POPULATE_WRITE, which older headers lack */
	MAX_MESSAGES = 1024, /* that one sendmmsg sends */
	REMEMBERED = 1024,   /* a descriptor from this number on is checked in every call */
};

static SHARED struct {
	PAGED _Atomic bool created;  /* the program has ever created a scratch file */
	_Atomic uint32_t mapped;     /* how many are mapped */
	_Atomic uint32_t generation; /* how many have ever been */

	/* For each descriptor, the generation in which it was found not to be MAPPED. That lasts even if the number is reused,
	 * because the program can neither open a mapped file nor copy its descriptor. */
	PAGED _Atomic uint32_t checked[REMEMBERED];
} scratch;

/* A mapped file. The record is on its keeper's stack, on rank 0. */
struct file {
	char *start; /* of the program's mapping */
	size_t size;
	char *contents; /* the library's mapping of the file itself, which has the same size */
	size_t length;  /* the bytes of that mapping before the end of the file */
	bool *holes;    /* for each page, whether the program has unmapped it */
	struct stat status;
	struct path path;
	int keeper; /* the ID of that thread */
	bool unmapped;
	struct file *next;
};

static pthread_mutex_t lock; /* guards the list and its files */
static struct file *files;

/* The calls that use descriptors. */

/* A use is a system call, with the arguments that are descriptors. The second is 0 if there is only one. */
struct use {
	long number;
	const char *name;
	int first;
	int second;
};

#define USE(call, first_argument, second_argument) {SYS_##call, #call, first_argument, second_argument}

static const struct use uses[] = {
	USE(read, 0, 0),      USE(pread64, 0, 0),   USE(readv, 0, 0),    USE(preadv, 0, 0),  USE(preadv2, 0, 0),
	USE(write, 0, 0),     USE(pwrite64, 0, 0),  USE(writev, 0, 0),   USE(pwritev, 0, 0), USE(pwritev2, 0, 0),
	USE(ftruncate, 0, 0), USE(fallocate, 0, 0), USE(sendfile, 0, 1), USE(splice, 0, 2),  USE(copy_file_range, 0, 2),
	USE(dup, 0, 0),       USE(dup2, 0, 0),      USE(dup3, 0, 0),     USE(fcntl, 0, 0),
};

/* These have their descriptors in messages. */
static const struct use sends[] = {USE(sendmsg, 0, 0), USE(sendmmsg, 0, 0)};

/* trap_too adds a filter to rank 0 that traps some calls, unless the library makes them. It cannot be removed. */
static void trap_too(const struct use *calls, size_t count) {
	struct sock_filter code[COUNT(uses) + 5] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, instruction_pointer) + sizeof(uint32_t)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, LIBRARY >> 32, (uint8_t)(count + 1), 0), /* to ALLOW */
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
	};
	struct sock_filter *next = &code[3];
	for (size_t i = 0; i < count; i++) {
		uint8_t to_trap = (uint8_t)(count - i);
		next[i] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)calls[i].number, to_trap, 0);
	}
	next[count] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	next[count + 1] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP);

	struct sock_fprog program = {.len = (unsigned short)(count + 5), .filter = code};
	unsigned flags = SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
	if (raw(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program) != 0) {
		refuse("it creates a file in /dev/shm, and the host of rank 0 does not allow a second seccomp filter");
	}
}

static void trap_uses(void) {
	trap_too(uses, COUNT(uses));
}

static void trap_sends(void) {
	trap_too(sends, COUNT(sends));
}

static long mark_of(int fd) {
	return HOME(SYS_fcntl, fd, F_GETSIG);
}

static void check_descriptor(int fd, const char *call) {
	uint32_t generation = scratch.generation;
	bool remembered = fd >= 0 && fd < REMEMBERED;
	if (remembered && scratch.checked[fd] == generation) {
		return;
	}

	if (mark_of(fd) == MAPPED) {
		struct path path;
		path_of(fd, &path);
		refuse("it calls %s on the file %s while it has that file mapped with MAP_SHARED", call, path.text);
	}
	if (remembered) {
		scratch.checked[fd] = generation;
	}
}

/* check_message removes the marks of the descriptors in a message, because the lease does not keep their receiver away. */
static void check_message(const struct msghdr *message) {
	size_t offset = 0;
	while (offset + sizeof(struct cmsghdr) <= message->msg_controllen) {
		const struct cmsghdr *header = (struct cmsghdr *)((char *)message->msg_control + offset);
		if (header->cmsg_len < sizeof *header || header->cmsg_len > message->msg_controllen - offset) {
			return; /* the kernel will reject the message */
		}
		offset += CMSG_ALIGN(header->cmsg_len);

		bool has_descriptors = header->cmsg_level == SOL_SOCKET && header->cmsg_type == SCM_RIGHTS;
		size_t count = has_descriptors ? (header->cmsg_len - sizeof *header) / sizeof(int) : 0;
		const int *fds = (const int *)(header + 1);
		for (size_t i = 0; i < count; i++) {
			check_descriptor(fds[i], "sendmsg");
			if (mark_of(fds[i]) == CREATED) {
				HOME(SYS_fcntl, fds[i], F_SETSIG, ORDINARY);
			}
		}
	}
}

static void check_sends(const struct trap *t) {
	const struct mmsghdr *messages = (struct mmsghdr *)t->args[1]; /* it begins with a struct msghdr */
	size_t count = t->number == SYS_sendmsg ? 1 : least((unsigned)t->args[2], MAX_MESSAGES);

	for (size_t i = 0; i < count; i++) {
		check_message(&messages[i].msg_hdr);
	}
}

/* is_harmless reports whether a call is an fcntl that neither copies its descriptor nor disturbs a lease. */
static bool is_harmless(const struct trap *t) {
	int command = (int)t->args[1];

	bool copies = command == F_DUPFD || command == F_DUPFD_CLOEXEC;
	bool changes_lease = command == F_SETLEASE || command == F_SETSIG || command == F_SETOWN || command == F_SETOWN_EX;
	return t->number == SYS_fcntl && !copies && !changes_lease;
}

void check_scratch_use(const struct trap *t) {
	bool sends_messages = t->number == SYS_sendmsg || t->number == SYS_sendmmsg;
	if (sends_messages && scratch.created) {
		check_sends(t);
	}

	for (const struct use *use = uses; use < uses + COUNT(uses); use++) {
		if (use->number == t->number && maps_scratch_files() && !is_harmless(t)) {
			check_descriptor((int)t->args[use->first], use->name);
			check_descriptor((int)t->args[use->second], use->name);
		}
	}
}

/* Creating a file. */

static long mark_if_empty(struct rpc *call) {
	static pthread_once_t once;
	int fd = (int)call->args[0];

	struct stat status;
	bool empty = raw(SYS_fstat, fd, &status) == 0 && S_ISREG(status.st_mode) && status.st_size == 0;
	if (!empty) {
		return 0;
	}
	pthread_once(&once, trap_sends);
	scratch.created = true;
	return raw(SYS_fcntl, fd, F_SETSIG, CREATED);
}

void note_opened_file(const char *path, long flags, int fd) {
	static const char directory[] = "/dev/shm";
	const size_t length = sizeof directory - 1;

	bool creates = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
	if (!creates || (flags & O_ACCMODE) != O_RDWR) {
		return;
	}
	bool inside = strncmp(path, directory, length) == 0 && (path[length] == '/' || path[length] == 0);
	if (inside) {
		CALL(0, mark_if_empty, fd);
	}
}

bool is_scratch_file(int fd) {
	long mark = scratch.created ? mark_of(fd) : ORDINARY;
	return mark == CREATED || mark == MAPPED;
}

bool maps_scratch_files(void) {
	return scratch.mapped > 0;
}

/* Mapping a file. All of this runs on rank 0, except for the public functions. */

static void save_page(const struct file *file, size_t offset) {
	if (offset < file->length && !file->holes[offset / PAGE]) {
		memcpy(file->contents + offset, file->start + offset, least(PAGE, file->length - offset));
	}
}

static void save(const struct file *file) {
	for (size_t offset = 0; offset < file->length; offset += PAGE) {
		save_page(file, offset);
	}
}

/* refuse_opening leaves the file up to date for the process that is opening it. The caller holds the lock. */
static _Noreturn void refuse_opening(const struct file *file) {
	save(file);
	refuse("the file %s is opened again, by this or another process, while the program has it mapped with MAP_SHARED",
	       file->path.text);
}

static void take_lease(const struct file *file, int fd) {
	struct f_owner_ex owner = {.type = F_OWNER_TID, .pid = file->keeper};
	raw(SYS_fcntl, fd, F_SETOWN_EX, &owner);
	raw(SYS_fcntl, fd, F_SETSIG, MAPPED);

	long error = raw(SYS_fcntl, fd, F_SETLEASE, F_WRLCK);
	if (error == -EAGAIN) {
		refuse("it maps the file %s with MAP_SHARED while that file is open a second time, in this or another process",
		       file->path.text);
	}
	if (error) {
		refuse("it maps the file %s with MAP_SHARED, and the kernel grants no lease on it: %s", file->path.text,
		       strerrordesc_np((int)-error));
	}
}

static void load(struct file *file, int fd, long offset) {
	raw(SYS_fstat, fd, &file->status);
	bool has_contents = offset < file->status.st_size;
	file->length = has_contents ? least(file->size, (size_t)(file->status.st_size - offset)) : 0;

	/* If /dev/shm is too small, populating the pages fails now. Saving to them would raise SIGBUS. */
	file->contents = sys_mmap(NULL, file->size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, offset);
	if (file->contents == MAP_FAILED || raw(SYS_madvise, file->contents, file->length, POPULATE_WRITE) != 0) {
		refuse("it maps the file %s with MAP_SHARED, and there is no space for all of that file", file->path.text);
	}
	memcpy(file->start, file->contents, file->length);
	file->holes = private_alloc(file->size / PAGE);
}

/* watch returns once the file has been unmapped. */
static void watch(const struct file *file) {
	for (bool unmapped = false; !unmapped;) {
		uint64_t signals = BIT(MAPPED);
		siginfo_t info;
		long signal = raw(SYS_rt_sigtimedwait, &signals, &info, NULL, sizeof signals);
		bool from_lease = signal == MAPPED && (info.si_code == SI_SIGIO || info.si_code > 0);

		pthread_mutex_lock(&lock);
		unmapped = file->unmapped;
		if (from_lease && !unmapped) {
			refuse_opening(file);
		}
		pthread_mutex_unlock(&lock);
	}
}

/* keep is the keeper's function. */
static void keep(void *argument) {
	static pthread_once_t once;
	struct rpc *call = argument;
	int fd = (int)call->args[2];
	long offset = call->args[3];
	struct file file = {
		.start = (char *)call->args[0],
		.size = (size_t)call->args[1],
		.path = *(struct path *)call->args[4],
		.keeper = (int)raw(SYS_gettid, 0),
	};

	pthread_once(&once, trap_uses);
	take_lease(&file, fd);
	scratch.generation++;
	scratch.mapped++;
	load(&file, fd, offset);

	pthread_mutex_lock(&lock);
	file.next = files;
	files = &file;
	pthread_mutex_unlock(&lock);

	rpc_reply(call, 0);
	watch(&file);
}

static long start_keeper(struct rpc *call) {
	worker_start(keep, call);
	return RPC_LATER;
}

void map_scratch_file(char *start, size_t size, int fd, long offset) {
	struct path path;
	path_of(fd, &path);
	CALL(0, start_keeper, (long)start, (long)size, fd, offset, (long)&path);
}

static bool is_same_file(const struct stat *a, const struct stat *b) {
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

/* is_writer reports whether an entry of a directory of descriptors has the file open for writing. */
static bool is_writer(const struct file *file, long directory, const char *name) {
	struct stat status;
	long error = raw(SYS_newfstatat, directory, name, &status, AT_SYMLINK_NOFOLLOW);
	if (error || !S_ISLNK(status.st_mode) || !(status.st_mode & S_IWUSR)) {
		return false;
	}
	return raw(SYS_newfstatat, directory, name, &status, 0) == 0 && is_same_file(&status, &file->status);
}

/* find_descriptor returns one of the program's descriptors for a file, -ENOENT, or another negated error number. */
static int find_descriptor(void *argument) {
	const struct file *file = argument;

	char path[48];
	snprintf(path, sizeof path, "/proc/self/task/%d/fd", file->keeper); /* the main thread may have ended */
	long directory = raw(SYS_open, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (directory < 0) {
		return (int)directory;
	}

	int fd = -ENOENT;
	while (fd < 0) {
		_Alignas(struct dirent64) char entries[512];
		long length = raw(SYS_getdents64, directory, entries, sizeof entries);
		if (length <= 0) {
			break;
		}
		for (long offset = 0; offset < length && fd < 0;) {
			const struct dirent64 *entry = (struct dirent64 *)(entries + offset);
			if (is_writer(file, directory, entry->d_name)) {
				fd = (int)parse_digits(entry->d_name);
			}
			offset += entry->d_reclen;
		}
	}
	raw(SYS_close, directory);
	return fd;
}

/* end_lease ends the lease if the program still has a descriptor. Otherwise it ends with the library's mapping. */
static void end_lease(struct file *file) {
	int fd = with_scratch_descriptors(find_descriptor, file);
	if (fd < 0 && fd != -ENOENT) {
		refuse("it unmaps the file %s, and its descriptors cannot be listed: %s", file->path.text, strerrordesc_np(-fd));
	}

	bool is_mapped = fd >= 0 && raw(SYS_fcntl, fd, F_GETSIG) == MAPPED; /* another thread may have closed it since */
	if (is_mapped) {
		raw(SYS_fcntl, fd, F_SETLEASE, F_UNLCK);
		raw(SYS_fcntl, fd, F_SETSIG, CREATED);
	}
}

static long release(struct rpc *call) {
	const char *start = (char *)call->args[0];

	pthread_mutex_lock(&lock);
	struct file **link = &files;
	while ((*link)->start != start) {
		link = &(*link)->next;
	}
	struct file *file = *link;
	*link = file->next;

	save(file);
	end_lease(file);
	sys_munmap(file->contents, file->size);
	sys_munmap(file->holes, file->size / PAGE);
	scratch.mapped--;

	file->unmapped = true;
	raw(SYS_tkill, file->keeper, MAPPED);
	pthread_mutex_unlock(&lock);
	return 0;
}

void unmap_scratch_file(char *start) {
	CALL(0, release, (long)start);
}

static long release_pages(struct rpc *call) {
	const char *start = (char *)call->args[0];
	const char *end = (char *)call->args[1];

	pthread_mutex_lock(&lock);
	struct file *file = files;
	while (start < file->start || start >= file->start + file->size) {
		file = file->next;
	}
	for (const char *page = start; page < end; page += PAGE) {
		size_t offset = (size_t)(page - file->start);
		save_page(file, offset);
		file->holes[offset / PAGE] = true;
	}
	pthread_mutex_unlock(&lock);
	return 0;
}

void unmap_scratch_pages(char *start, char *end) {
	CALL(0, release_pages, (long)start, (long)end);
}

static long save_overlapping(struct rpc *call) {
	uintptr_t start = (uintptr_t)call->args[0];
	uintptr_t end = (uintptr_t)call->args[1];

	pthread_mutex_lock(&lock);
	for (const struct file *file = files; file; file = file->next) {
		bool overlaps = (uintptr_t)file->start < end && start < (uintptr_t)file->start + file->size;
		if (overlaps) {
			save(file);
		}
	}
	pthread_mutex_unlock(&lock);
	return 0;
}

void save_scratch_files(uintptr_t start, uintptr_t end) {
	if (maps_scratch_files()) {
		CALL(0, save_overlapping, (long)start, (long)end);
	}
}

static long refuse_if_mapped(struct rpc *call) {
	const struct stat *status = (struct stat *)call->args[0];

	pthread_mutex_lock(&lock);
	for (const struct file *file = files; file; file = file->next) {
		if (is_same_file(status, &file->status)) {
			refuse_opening(file);
		}
	}
	pthread_mutex_unlock(&lock);
	return 0;
}

void check_busy_file(int directory, const char *path) {
	struct stat status;
	if (maps_scratch_files() && HOME(SYS_newfstatat, directory, (long)path, (long)&status, 0) == 0) {
		CALL(0, refuse_if_mapped, (long)&status);
	}
}
