/* Finds the node's socket, connects to it, and exchanges messages with mapd. */
#include "ctlsock.h"
#include "descriptors.h"

#include <dirent.h>
#include <limits.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/utsname.h>

static struct sockaddr_un address = {.sun_family = AF_UNIX};

/* listens reports whether a node holds the lock file of its socket. */
static bool listens(int dir, const char *lock) {
	struct flock l = {.l_type = F_WRLCK, .l_len = 1};
	int fd = openat(dir, lock, O_RDONLY | O_CLOEXEC);
	bool locked = fcntl(fd, F_OFD_GETLK, &l) == 0 && l.l_type != F_UNLCK;
	close_fd(fd);
	return locked;
}

/* is_private reports whether a path is a directory of this user that nobody else can access. */
static bool is_private(const char *dir) {
	struct stat s;
	if (lstat(dir, &s) != 0) {
		return false;
	}
	return s.st_uid == getuid() && S_ISDIR(s.st_mode) && (s.st_mode & (S_IRWXG | S_IRWXO)) == 0;
}

/* read_main reads the path of the main socket of an alias (CTLSOCK7) into a zeroed buffer. */
static bool read_main(const char *alias, char target[sizeof address.sun_path]) {
	char name[512];
	sprintf(name, "%.500s.main", alias);
	return readlink(name, target, sizeof address.sun_path - 1) > 0 && *target == '/';
}

/* prefer_main replaces an alias, which a logout removes, with the main socket if the program can see the node listening there. */
static void prefer_main(char path[PATH_MAX]) {
	char target[sizeof address.sun_path] = "";
	if (!read_main(path, target)) {
		return;
	}

	char dir[sizeof target];
	strcpy(dir, target);
	*strrchr(dir, '/') = 0;
	char lock[sizeof target + sizeof ".lock"];
	sprintf(lock, "%s.lock", target);

	if (is_private(dir) && listens(AT_FDCWD, lock)) {
		strcpy(path, target);
	}
}

/* inherited returns the socket to use for the value of DMALLOC_SOCKET, which a process with a different /tmp may have set. */
static const char *inherited(const char *path, char alias[PATH_MAX]) {
	const char *run = secure_getenv("XDG_RUNTIME_DIR");
	const char *name = strrchr(path, '/');
	if (!run || !*run || !name) {
		return path;
	}

	int length = sprintf(alias, "%.200s/dmalloc", run);
	if (!is_private(alias)) {
		return path;
	}

	/* The alias of the same name is used only if it belongs to this socket. */
	sprintf(alias + length, "%.200s", name);
	char target[sizeof address.sun_path] = "";
	if (!read_main(alias, target) || strcmp(target, path) != 0) {
		return path;
	}
	prefer_main(alias);
	return alias;
}

enum { SEVERAL = -1, NONE, FOUND };

/* search replaces the path of a directory with that of the socket of the lowest-numbered node of the only cluster in it. */
static int search(char path[PATH_MAX]) {
	DIR *dir = is_private(path) ? opendir(path) : NULL;
	if (!dir) {
		return NONE;
	}

	/* Each node has a lock file named CLUSTER-NODE.sock.lock. */
	char cluster[17] = "";
	unsigned lowest = UINT_MAX;
	bool several = false;
	for (struct dirent *e = readdir(dir); e; e = readdir(dir)) {
		char id[sizeof cluster];
		unsigned node;
		bool is_lock = strstr(e->d_name, ".sock.lock") && sscanf(e->d_name, "%16[^-]-%4u", id, &node) == 2;
		if (!is_lock || !listens(dirfd(dir), e->d_name)) {
			continue;
		}

		if (*cluster && strcmp(cluster, id) != 0) {
			several = true;
		}
		strcpy(cluster, id);
		if (node < lowest) {
			lowest = node;
		}
	}
	closedir(dir);

	if (several) {
		return SEVERAL;
	}
	if (!*cluster) {
		return NONE;
	}
	sprintf(path + strlen(path), "/%s-%u.sock", cluster, lowest);
	prefer_main(path);
	return FOUND;
}

static bool is_own_home(const char *home) {
	struct stat s;
	return home && *home == '/' && stat(home, &s) == 0 && s.st_uid == getuid();
}

/* find_socket searches the directories that dirs.go in package ctlsock describes, until one has a node. */
static int find_socket(char path[PATH_MAX]) {
	const char *run = secure_getenv("XDG_RUNTIME_DIR");
	const char *service = secure_getenv("RUNTIME_DIRECTORY");
	const char *home = secure_getenv("HOME");

	int result = NONE;
	if (run && *run) {
		sprintf(path, "%.200s/dmalloc", run);
		result = search(path);
		bool is_service = service && strcmp(service, run) == 0; /* a systemd service has only this directory */
		if (is_service) {
			return result;
		}
	}
	if (result == NONE) {
		sprintf(path, "/tmp/.dmalloc.%u", getuid());
		result = search(path);
	}
	struct utsname host;
	if (result == NONE && is_own_home(home) && uname(&host) == 0) {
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

/* line_open replaces the line. It does nothing in a program that has entered a seccomp sandbox, which may kill it
 * for a socket. */
int line_open(void) {
	enum { UNKNOWN = -2 };
	static int first_mode = UNKNOWN;
	int mode = prctl(PR_GET_SECCOMP);
	if (first_mode == UNKNOWN) {
		first_mode = mode;
	}
	if (mode != first_mode) {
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
		errno = EPIPE;
		return -1;
	}

	struct call c = {.request = {.op = op, .args = {argument}}, .send_fd = fd < 0 ? NULL : &fd};
	return ctl_send(line, &c, MSG_DONTWAIT);
}

/* After chroot or setuid the socket's path is out of reach, but the line still works. */
int ctl_dial(int flags) {
	int fd = ctl_connect(flags);
	if (fd >= 0 || own_fd(LINE) < 0) {
		return fd;
	}

	/* Pass mapd one end of a new connection. */
	int pair[2];
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | flags, 0, pair) != 0) {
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

/* The control message that carries one descriptor. */
union rights {
	struct cmsghdr head;
	char room[CMSG_SPACE(sizeof(int))];
};

/* Linux refuses to pass a descriptor while all of a user's processes together have more in flight than the sender may open. That
 * ends when the receivers catch up, so even a send with MSG_DONTWAIT waits for it, for up to 30 seconds. */
static long send_message(int socket, const struct msghdr *m, int flags) {
	enum { PAUSE_NANOSECONDS = 10 * 1000 * 1000, MAX_PAUSES = 3000 };
	for (int pauses_left = MAX_PAUSES;; pauses_left--) {
		long sent = TEMP_FAILURE_RETRY(syscall(SYS_sendmsg, socket, m, flags | MSG_NOSIGNAL));
		if (sent >= 0 || errno != ETOOMANYREFS || pauses_left == 0) {
			return sent;
		}
		syscall(SYS_nanosleep, &(struct timespec){.tv_nsec = PAUSE_NANOSECONDS}, NULL);
	}
}

static void advance(struct iovec *part, size_t n) {
	part->iov_base = (char *)part->iov_base + n;
	part->iov_len -= n;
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

	while (parts[0].iov_len + parts[1].iov_len > 0) {
		long sent = send_message(socket, &m, flags);
		if (sent < 0) {
			return -1;
		}

		for (int i = 0; i < 2 && sent > 0; i++) {
			size_t n = least((size_t)sent, parts[i].iov_len);
			advance(&parts[i], n);
			sent -= (long)n;
		}
		m.msg_controllen = 0; /* the descriptor has gone with the first bytes */
	}
	return 0;
}

/* receive reads exactly size bytes, and a descriptor if one comes and fd is not NULL. */
static int receive(int socket, void *into, size_t size, int *fd) {
	struct iovec rest = {.iov_base = into, .iov_len = size};
	while (rest.iov_len > 0) {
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
		advance(&rest, (size_t)n);
	}
	return 0;
}

static int broken(void) {
	return fail(errno == ECONNRESET ? EPIPE : errno, "lost the connection to mapd before it replied: %s", strerrordesc_np(errno));
}

static int receive_data(int socket, struct call *c) {
	bool lacks_fd = c->receive_fd && *c->receive_fd < 0;
	if (c->reply.length != c->into_size || lacks_fd) {
		return fail(EMFILE, "incomplete reply from mapd; the program may have too many open files");
	}
	if (receive(socket, c->into, c->into_size, NULL) != 0) {
		return broken();
	}
	return 0;
}

/* receive_error may leave the end of a long text unread, because the caller closes the connection. */
static int receive_error(int socket, const struct header *reply) {
	size_t n = least(reply->length, sizeof error_text - 1);
	if (receive(socket, error_text, n, NULL) != 0) {
		return broken();
	}
	error_text[n] = 0;
	errno = (int)reply->args[0];
	return -1;
}

int ctl_exchange(int socket, struct call *c) {
	if (c->receive_fd) {
		*c->receive_fd = -1;
	}
	if (ctl_send(socket, c, 0) != 0) {
		return broken();
	}
	if (receive(socket, &c->reply, sizeof c->reply, c->receive_fd) != 0) {
		return broken();
	}

	bool succeeded = c->reply.op == 0;
	return succeeded ? receive_data(socket, c) : receive_error(socket, &c->reply);
}

int ctl_begin(struct call *c) {
	for (;;) {
		int fd = ctl_dial(0);
		if (fd < 0) {
			return fd;
		}
		if (ctl_exchange(fd, c) == 0) {
			return fd;
		}

		close_fd(fd);
		if (errno != EPIPE) {
			return -1;
		}
	}
}

static int call_and_close(void *call) {
	int fd = ctl_begin(call);
	close_fd(fd);
	return fd < 0 ? -1 : 0;
}

int ctl_call(struct call *c) {
	bool passes_descriptor = c->send_fd || c->receive_fd;
	return passes_descriptor ? call_and_close(c) : with_scratch_descriptors(call_and_close, c);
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
	errno = ENOTSUP;
	return -1;
#endif
	enum { USER_MODE_ONLY = 1 };
	int fd = (int)syscall(SYS_userfaultfd, O_CLOEXEC | O_NONBLOCK | USER_MODE_ONLY);
	if (fd < 0) {
		errno = ENOTSUP;
		return -1;
	}
	return with_features(fd, features);
}

int new_uffd(uint64_t features) {
#ifndef __x86_64__
	return fail(ENOTSUP, "page fault handling is supported only on x86-64");
#endif
	enum { IOCTL_NEW_UFFD = _IO(UFFDIO, 0) };
	int flags = O_CLOEXEC | O_NONBLOCK;
	int fd = (int)syscall(SYS_userfaultfd, flags);

	/* Without the right to the system call, use /dev/userfaultfd: the library's own descriptor, or else mapd's. */
	int device = own_fd(UFFD_DEVICE);
	if (fd < 0 && device >= 0) {
		fd = ioctl(device, IOCTL_NEW_UFFD, flags);
	} else if (fd < 0) {
		struct call c = {.request.op = DEVICE, .receive_fd = &device};
		if (ctl_call(&c) != 0) {
			return -1;
		}
		fd = ioctl(device, IOCTL_NEW_UFFD, flags);
		close_fd(device);
	}

	if (fd < 0) {
		return fail(errno == EMFILE ? EMFILE : ENOTSUP,
		            "cannot create a userfaultfd from /dev/userfaultfd: %s (seccomp or SELinux rules may forbid it)",
		            strerrordesc_np(errno));
	}
	return with_features(fd, features);
}
