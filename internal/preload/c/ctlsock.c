#include "ctlsock.h"
#include "descriptors.h"

#include <dirent.h>
#include <limits.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/utsname.h>

static struct sockaddr_un address = {.sun_family = AF_UNIX};

static bool listens(int dir, const char *lock) {
	struct flock l = {.l_type = F_WRLCK, .l_len = 1};
	int fd = openat(dir, lock, O_RDONLY | O_CLOEXEC);
	bool is = fcntl(fd, F_OFD_GETLK, &l) == 0 && l.l_type != F_UNLCK;
	close_fd(fd);
	return is;
}

static bool is_private(const char *dir) {
	struct stat s;
	return lstat(dir, &s) == 0 && s.st_uid == getuid() && (s.st_mode & (S_IFMT | 077)) == S_IFDIR;
}

/* read_main reads the path of the main socket of an alias (CTLSOCK7) into a zeroed buffer. */
static bool read_main(const char *alias, char target[sizeof address.sun_path]) {
	char name[512];
	sprintf(name, "%.500s.main", alias);
	return readlink(name, target, sizeof address.sun_path - 1) > 0 && *target == '/';
}

/* prefer_main replaces an alias, which a logout removes, with the main socket if the program can see the node listening there. */
static void prefer_main(char path[PATH_MAX]) {
	char target[sizeof address.sun_path] = "", dir[sizeof target], lock[sizeof target + sizeof ".lock"];
	if (!read_main(path, target)) {
		return;
	}
	*strrchr(strcpy(dir, target), '/') = 0;
	sprintf(lock, "%s.lock", target);
	if (is_private(dir) && listens(AT_FDCWD, lock)) {
		strcpy(path, target);
	}
}

/* inherited returns the socket to use for the value of DMALLOC_SOCKET, which a process with a different /tmp may have set. */
static const char *inherited(const char *path, char alias[PATH_MAX]) {
	const char *run = secure_getenv("XDG_RUNTIME_DIR"), *name = strrchr(path, '/');
	char target[sizeof address.sun_path] = "";
	if (!run || !*run || !name) {
		return path;
	}
	int length = sprintf(alias, "%.200s/dmalloc", run);
	if (!is_private(alias)) {
		return path;
	}
	sprintf(alias + length, "%.200s", name);
	if (!read_main(alias, target) || strcmp(target, path) != 0) {
		return path;
	}
	prefer_main(alias);
	return alias;
}

enum { SEVERAL = -1, NONE, FOUND };

/* search replaces the path of a directory with that of the socket of the lowest-numbered node of the only cluster in it. */
static int search(char path[PATH_MAX]) {
	char cluster[17] = "", id[17];
	unsigned lowest = UINT_MAX, node;
	bool several = false;
	DIR *dir = is_private(path) ? opendir(path) : NULL;
	for (struct dirent *e; dir && (e = readdir(dir));) {
		if (!strstr(e->d_name, ".sock.lock") || sscanf(e->d_name, "%16[^-]-%4u", id, &node) != 2 ||
		    !listens(dirfd(dir), e->d_name)) {
			continue;
		}
		several |= *cluster && strcmp(cluster, id) != 0;
		strcpy(cluster, id);
		lowest = node < lowest ? node : lowest;
	}
	if (dir) {
		closedir(dir);
	}
	if (!*cluster || several) {
		return several ? SEVERAL : NONE;
	}
	sprintf(path + strlen(path), "/%s-%u.sock", cluster, lowest);
	prefer_main(path);
	return FOUND;
}

/* find_socket searches the directories that dirs.go in package ctlsock describes, until one has a node. */
static int find_socket(char path[PATH_MAX]) {
	const char *run = secure_getenv("XDG_RUNTIME_DIR"), *service = secure_getenv("RUNTIME_DIRECTORY"),
			   *home = secure_getenv("HOME");
	int result = NONE;
	if (run && *run) {
		sprintf(path, "%.200s/dmalloc", run);
		result = search(path);
		if (service && strcmp(service, run) == 0) {
			return result;
		}
	}
	if (result == NONE) {
		sprintf(path, "/tmp/.dmalloc.%u", getuid());
		result = search(path);
	}
	struct stat s;
	struct utsname host;
	if (result == NONE && home && *home == '/' && stat(home, &s) == 0 && s.st_uid == getuid() && uname(&host) == 0) {
		sprintf(path, "%.200s/.dmalloc.%s", home, host.nodename);
		result = search(path);
	}
	if (result == NONE) {
		sprintf(path, "/run/user/%u/dmalloc", getuid());
		result = search(path);
	}
	return result;
}

int ctl_find(void) {
	if (*address.sun_path) {
		return 0;
	}
	char found[PATH_MAX];
	const char *path = secure_getenv("DMALLOC_SOCKET");
	if (!path || !*path) {
		int result = find_socket(found);
		if (result == NONE) {
			return fail(ECONNREFUSED, "no node is running on this machine as this user; start a cluster with `dmalloc up`");
		}
		if (result == SEVERAL) {
			return fail(ECONNREFUSED,
			            "several clusters are running on this machine; choose one with `dmalloc run --connect HOST:PORT`");
		}
		path = found;
	} else {
		path = inherited(path, found);
	}
	if (strlen(path) >= sizeof address.sun_path) {
		return fail(ENAMETOOLONG, "the node's socket path is longer than 107 bytes; set DMALLOC_SOCKET to a shorter path");
	}
	strcpy(address.sun_path, path);
	return 0;
}

/* Calls to mapd are plain system calls: a thread must not be cancelled inside malloc, mmap or fork. */
int ctl_connect(int flags) {
	if (ctl_find()) {
		return -1;
	}
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | flags, 0);
	if (fd >= 0 && TEMP_FAILURE_RETRY(syscall(SYS_connect, fd, &address, sizeof address)) == 0) {
		return fd;
	}
	close_fd(fd);
	if (errno == EMFILE || errno == ENFILE) {
		return fail(errno, "cannot connect to mapd: %s; close some files, or raise ulimit -n", strerrordesc_np(errno));
	}
	return fail(ECONNREFUSED, "cannot connect to mapd at %s: %s; start the cluster, or revive the node", address.sun_path,
	            strerrordesc_np(errno));
}

/* line_open replaces the line. It does nothing in a program that has entered a seccomp sandbox, which may kill it for a socket.
 */
int line_open(void) {
	static int seccomp = -2;
	int now = prctl(PR_GET_SECCOMP);
	if (seccomp == -2) {
		seccomp = now;
	}
	if (now != seccomp) {
		return fail(ECONNREFUSED, "the connection to mapd is closed, and the program's seccomp filter may forbid a new one");
	}
	int fd = ctl_connect(SOCK_NONBLOCK);
	if (fd < 0) {
		return -1;
	}
	own_close(LINE);
	return own_keep(LINE, fd);
}

int line_send(uint32_t op, uint64_t argument, int fd) {
	int line = own_fd(LINE);
	if (line < 0) {
		return errno = EPIPE, -1;
	}
	return ctl_send(line, &(struct call){.request = {op, 0, {argument}}, .send_fd = fd < 0 ? NULL : &fd}, MSG_DONTWAIT);
}

/* After chroot or setuid the socket's path is out of reach, but the line still works. */
int ctl_dial(int flags) {
	int fd = ctl_connect(flags), pair[2];
	if (fd >= 0 || own_fd(LINE) < 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | flags, 0, pair)) {
		return fd;
	}
	if (line_send(CONNECT, 0, pair[1]) == 0) {
		fd = pair[0];
	} else {
		close_fd(pair[0]);
	}
	close_fd(pair[1]);
	errno = ECONNREFUSED;
	return fd;
}

union rights {
	struct cmsghdr head;
	char room[CMSG_SPACE(sizeof(int))];
};

/* Linux refuses to pass a descriptor while all of a user's processes together have more in flight than the sender may open. That
 * ends when the receivers catch up, so even a send with MSG_DONTWAIT waits for it, for up to 30 seconds. */
static long send_message(int socket, const struct msghdr *m, int flags) {
	for (int waits = 3000;; waits--) {
		long sent = TEMP_FAILURE_RETRY(syscall(SYS_sendmsg, socket, m, flags | MSG_NOSIGNAL));
		if (sent >= 0 || errno != ETOOMANYREFS || waits == 0) {
			return sent;
		}
		syscall(SYS_nanosleep, &(struct timespec){.tv_nsec = 10 * 1000 * 1000}, NULL);
	}
}

int ctl_send(int socket, const struct call *c, int flags) {
	struct iovec parts[] = {{(void *)&c->request, sizeof c->request}, {(void *)c->data, c->request.length}};
	struct msghdr m = {.msg_iov = parts, .msg_iovlen = 2};
	union rights r = {.room = {0}};
	if (c->send_fd) {
		r.head = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
		memcpy(r.room + CMSG_LEN(0), c->send_fd, sizeof(int));
		m.msg_control = &r;
		m.msg_controllen = sizeof r;
	}
	for (; parts[0].iov_len + parts[1].iov_len > 0; m.msg_controllen = 0) {
		long sent = send_message(socket, &m, flags);
		if (sent < 0) {
			return -1;
		}
		for (int i = 0; i < 2 && sent > 0; i++) {
			size_t n = (size_t)sent < parts[i].iov_len ? (size_t)sent : parts[i].iov_len;
			parts[i] = (struct iovec){(char *)parts[i].iov_base + n, parts[i].iov_len - n};
			sent -= (long)n;
		}
	}
	return 0;
}

static int receive(int socket, void *into, size_t size, int *fd) {
	for (struct iovec rest = {into, size}; rest.iov_len > 0;) {
		union rights r;
		struct msghdr m = {.msg_iov = &rest, .msg_iovlen = 1, .msg_control = &r, .msg_controllen = fd ? sizeof r : 0};
		long n = TEMP_FAILURE_RETRY(syscall(SYS_recvmsg, socket, &m, MSG_CMSG_CLOEXEC));
		if (n == 0) {
			errno = EPIPE;
		}
		if (n <= 0) {
			return -1;
		}
		if (fd && m.msg_controllen >= CMSG_LEN(sizeof(int))) {
			memcpy(fd, r.room + CMSG_LEN(0), sizeof(int));
		}
		rest = (struct iovec){(char *)rest.iov_base + n, rest.iov_len - (size_t)n};
	}
	return 0;
}

static int broken(void) {
	return fail(errno == ECONNRESET ? EPIPE : errno, "lost the connection to mapd before it replied: %s", strerrordesc_np(errno));
}

int ctl_exchange(int socket, struct call *c) {
	if (c->receive_fd) {
		*c->receive_fd = -1;
	}
	if (ctl_send(socket, c, 0) || receive(socket, &c->reply, sizeof c->reply, c->receive_fd)) {
		return broken();
	}
	if (c->reply.op == 0 && (c->reply.length != c->into_size || (c->receive_fd && *c->receive_fd < 0))) {
		return fail(EMFILE, "incomplete reply from mapd; the program may have too many open files");
	}
	if (c->reply.op == 0) {
		return receive(socket, c->into, c->into_size, NULL) ? broken() : 0;
	}
	size_t n =
		c->reply.length < sizeof error_text ? c->reply.length : sizeof error_text - 1; /* the caller closes the connection */
	if (receive(socket, error_text, n, NULL)) {
		return broken();
	}
	error_text[n] = 0;
	errno = (int)c->reply.args[0];
	return -1;
}

int ctl_begin(struct call *c) {
	for (;;) {
		int fd = ctl_dial(0);
		if (fd < 0 || ctl_exchange(fd, c) == 0) {
			return fd;
		}
		close_fd(fd);
		if (errno != EPIPE) {
			return -1;
		}
	}
}

int ctl_call(struct call *c) {
	int fd = ctl_begin(c);
	close_fd(fd);
	return fd < 0 ? -1 : 0;
}

static int with_features(int fd, uint64_t features) {
	if (ioctl(fd, UFFDIO_API, &(struct uffdio_api){.api = UFFD_API, .features = features}) == 0) {
		return fd;
	}
	close_fd(fd);
	return fail(ENOTSUP,
	            "this kernel's userfaultfd cannot write-protect and poison shared memory (Linux 6.6 or newer is required)");
}

int new_user_uffd(uint64_t features) {
#ifndef __x86_64__
	return errno = ENOTSUP, -1;
#endif
	enum { USER_MODE_ONLY = 1 };
	int fd = (int)syscall(SYS_userfaultfd, O_CLOEXEC | O_NONBLOCK | USER_MODE_ONLY);
	return fd < 0 ? (errno = ENOTSUP, -1) : with_features(fd, features);
}

int new_uffd(uint64_t features) {
#ifndef __x86_64__
	return fail(ENOTSUP, "page fault handling is supported only on x86-64");
#endif
	int flags = O_CLOEXEC | O_NONBLOCK, fd = (int)syscall(SYS_userfaultfd, flags), device = own_fd(UFFD_DEVICE);
	if (fd < 0 && device >= 0) {
		fd = ioctl(device, _IO(UFFDIO, 0), flags);
	} else if (fd < 0) {
		if (ctl_call(&(struct call){.request.op = DEVICE, .receive_fd = &device})) {
			return -1;
		}
		fd = ioctl(device, _IO(UFFDIO, 0), flags);
		close_fd(device);
	}
	if (fd < 0) {
		return fail(errno == EMFILE ? EMFILE : ENOTSUP,
		            "cannot create a userfaultfd from /dev/userfaultfd: %s (seccomp or SELinux rules may forbid it)",
		            strerrordesc_np(errno));
	}
	return with_features(fd, features);
}
