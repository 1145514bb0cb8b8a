/* shm_open and shm_unlink, with the cluster's names. */
#include "ctlsock.h"
#include "options.h"
#include "shm_handle.h"

#include <limits.h>

FIND_ORIGINAL(shm_open)
FIND_ORIGINAL(shm_unlink)

/* plain returns a name without its leading slashes, or NULL if it is invalid. */
static const char *plain(const char *name) {
	name += strspn(name, "/");
	if (*name && !strchr(name, '/') && strlen(name) <= NAME_MAX) {
		return name;
	}
	errno = strlen(name) > NAME_MAX ? ENAMETOOLONG : EINVAL;
	return NULL;
}

/* current_umask prefers /proc, because the system call changes the mask, which affects other threads. */
static mode_t current_umask(void) {
	char status[256] = "";
	int fd = (int)syscall(SYS_openat, AT_FDCWD, "/proc/thread-self/status", O_RDONLY | O_CLOEXEC);
	long length = syscall(SYS_read, fd, status, sizeof status - 1);
	const char *line = length > 0 ? strstr(status, "\nUmask:") : NULL;
	close_fd(fd);
	if (line) {
		return (mode_t)strtoul(line + strlen("\nUmask:"), NULL, 8);
	}

	mode_t mask = umask(077);
	umask(mask);
	return mask;
}

/* permitted reports whether this process may open an object with the given mode, owner and group. */
static bool permitted(int flags, uint64_t mode, uint64_t uid, uint64_t gid) {
	uint64_t needed = 0;
	if ((flags & O_ACCMODE) != O_WRONLY) {
		needed |= R_OK;
	}
	if ((flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC)) {
		needed |= W_OK;
	}

	uint64_t granted = mode;
	if (uid == geteuid()) {
		granted = mode >> 6;
	} else if (gid == getegid() || group_member((gid_t)gid)) {
		granted = mode >> 3;
	}
	return geteuid() == 0 || (granted & needed) == needed;
}

/* lowest moves a descriptor to the lowest free number, which the connection to mapd occupied when the descriptor arrived. */
static int lowest(int fd) {
	int other = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	bool lower = other >= 0 && other < fd;
	close_fd(lower ? fd : other);
	return lower ? other : fd;
}

static int truncate_on_open(int fd) {
	struct handle h;
	if (!is_handle(fd, &h)) {
		return fail(ENOSYS, "cannot truncate a shared memory object: /proc is not mounted; mount it");
	}
	return change_file(&h, SET_SIZE, 0);
}

/* finish_existing does the part of shm_open that is only for an object that already existed. */
static int finish_existing(int fd, int flags, const struct header *reply) {
	uint64_t mode = reply->args[1];
	uint64_t uid = reply->args[2];
	uint64_t gid = reply->args[3];

	if (!permitted(flags, mode, uid, gid)) {
		errno = EACCES;
		return -1;
	}
	return (flags & O_TRUNC) ? report(truncate_on_open(fd)) : 0;
}

PUBLIC int shm_open(const char *name, int flags, mode_t mode) {
	if (!options.shm) {
		return ORIGINAL(shm_open)(name, flags, mode);
	}
	name = plain(name);
	if (!name) {
		return -1;
	}

	int error = errno;
	int how = (flags & O_ACCMODE) == O_RDONLY ? READ_ONLY : 0;
	if (flags & O_CREAT) {
		how |= (flags & O_EXCL) ? CREATE | EXCLUSIVE : CREATE;
		mode &= ~current_umask();
	}

	int fd;
	struct call c = {
		.request.op = OPEN_FILE,
		.request.length = (uint32_t)strlen(name),
		.request.args = {mode, geteuid(), getegid(), (uint64_t)how, random_id()},
		.data = name,
		.receive_fd = &fd,
	};
	if (ctl_call(&c) != 0) {
		if (errno == ENOMEM) {
			errno = ENOSPC;
		}
		return report(-1);
	}

	bool created = c.reply.args[0];
	if (!created && finish_existing(fd, flags, &c.reply) != 0) {
		close_fd(fd);
		return -1;
	}

	if (flags & O_APPEND) {
		fcntl(fd, F_SETFL, O_APPEND);
	}
	fd = lowest(fd);
	errno = error;
	return fd;
}

/* As in the sticky directory /dev/shm, only the owner and root may remove a name. */
PUBLIC int shm_unlink(const char *name) {
	if (!options.shm) {
		return ORIGINAL(shm_unlink)(name);
	}
	name = plain(name);
	if (!name) {
		if (errno == EINVAL) {
			errno = ENOENT;
		}
		return -1;
	}

	/* ESTALE means that the name has changed between the two requests. */
	int result;
	do {
		struct call find = {.request = {.op = FIND_FILE, .length = (uint32_t)strlen(name)}, .data = name};
		result = ctl_call(&find);
		if (result != 0) {
			break;
		}

		const uint64_t *found = find.reply.args;
		uint64_t owner = found[3]; /* UINT64_MAX if the object has none */
		bool allowed = geteuid() == 0 || owner == geteuid() || owner == UINT64_MAX;
		if (!allowed) {
			errno = EACCES;
			return -1;
		}

		struct call removal = {
			.request = {.op = UNLINK_FILE, .length = find.request.length, .args = {found[0], found[1], found[2]}},
			.data = name,
		};
		result = ctl_call(&removal);
	} while (result != 0 && errno == ESTALE);

	return report(result);
}
