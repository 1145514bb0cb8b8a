/* shm_open and shm_unlink, with the cluster's names. */
#include "ctlsock.h"
#include "options.h"
#include "shm_format5.h"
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
	const char *line = syscall(SYS_read, fd, status, sizeof status - 1) > 0 ? strstr(status, "\nUmask:") : NULL;
	close_fd(fd);
	if (line) {
		return (mode_t)strtoul(line + strlen("\nUmask:"), NULL, 8);
	}
	mode_t mask = umask(077);
	umask(mask);
	return mask;
}

static bool permitted(int flags, uint64_t mode, uint64_t uid, uint64_t gid) {
	uint64_t need =
		((flags & O_ACCMODE) != O_WRONLY ? R_OK : 0) | ((flags & O_ACCMODE) != O_RDONLY || flags & O_TRUNC ? W_OK : 0);
	int shift = uid == geteuid() ? 6 : gid == getegid() || group_member((gid_t)gid) ? 3 : 0;
	return geteuid() == 0 || (mode >> shift & need) == need;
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
	return change_file(&h, SET_SIZE, 0) == 0 ? 0 : errno == ENOTSUP ? format5_clear(&h) : -1;
}

PUBLIC int shm_open(const char *name, int flags, mode_t mode) {
	if (!options.shm) {
		return ORIGINAL(shm_open)(name, flags, mode);
	}
	if (!(name = plain(name))) {
		return -1;
	}
	int fd, error = errno, how = (flags & O_ACCMODE) == O_RDONLY ? READ_ONLY : 0;
	if (flags & O_CREAT) {
		how |= flags & O_EXCL ? CREATE | EXCLUSIVE : CREATE;
		mode &= ~current_umask();
	}
	struct call c = {.request = {OPEN_FILE, (uint32_t)strlen(name), {mode, geteuid(), getegid(), (uint64_t)how, random_id()}},
	                 .data = name,
	                 .receive_fd = &fd};
	if (ctl_call(&c)) {
		if (errno == ENOMEM) {
			errno = ENOSPC;
		}
		return errno == ENOTSUP && flags & O_CREAT ? format5_create(name, how) : report(-1);
	}
	bool created = c.reply.args[0];
	if (!created && !permitted(flags, c.reply.args[1], c.reply.args[2], c.reply.args[3])) {
		errno = EACCES;
	} else if (created || !(flags & O_TRUNC) || report(truncate_on_open(fd)) == 0) {
		if (flags & O_APPEND) {
			fcntl(fd, F_SETFL, O_APPEND);
		}
		fd = lowest(fd);
		errno = error;
		return fd;
	}
	close_fd(fd);
	return -1;
}

/* As in the sticky directory /dev/shm, only the owner and root may remove a name. */
PUBLIC int shm_unlink(const char *name) {
	if (!options.shm) {
		return ORIGINAL(shm_unlink)(name);
	}
	if (!(name = plain(name))) {
		errno = errno == EINVAL ? ENOENT : errno;
		return -1;
	}
	bool local = format5_unlink(name);
	int result;
	do {
		struct call c = {.request = {.op = FIND_FILE, .length = (uint32_t)strlen(name)}, .data = name};
		if ((result = ctl_call(&c))) {
			break;
		}
		uint64_t *found = c.reply.args, owner = found[3];
		if (geteuid() != 0 && owner != geteuid() && owner != UINT64_MAX) {
			errno = EACCES;
			return -1;
		}
		result =
			ctl_call(&(struct call){.request = {UNLINK_FILE, c.request.length, {found[0], found[1], found[2]}}, .data = name});
	} while (result && errno == ESTALE);
	return result && local && errno == ENOENT ? 0 : report(result);
}
