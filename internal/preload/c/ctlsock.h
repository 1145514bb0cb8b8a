/* The client of mapd's control socket. Package ctlsock describes the messages, and has the same numbers. */
#pragma once
#include "base.h"

/* Operations. */
enum { OPEN = 1, WATCH, GET, PIN, PUT, SYNC, FENCE, WAIT, WAKE, ACCEPT, UNLINK, DEVICE, STATUS };
enum { ANNOUNCE = 64, INHERIT, ATTACH, NUDGE, CONNECT, NOTIFY, ASLEEP }; /* on the line, without a reply */

/* Flags. */
enum { WRITE = 1, COPY = 2, CREATE = 4, EXCLUSIVE = 8 };

/* Requests for POSIX shared memory and locks. */
enum {
	OPEN_FILE = 17,
	FIND_FILE,
	UNLINK_FILE,
	CHANGE_FILE,
	READ_FILE,
	WRITE_FILE,
	USE_LOCKS,
	PROBE_OWNER,
	PROBE_FLOCK,
	NEW_ARENA,
	MAILBOX = 28,
	WAITED_UNITS,
	DISCARD
};
enum { SET_SIZE, SET_MINIMUM_SIZE, SET_MODE, SET_OWNER }; /* what CHANGE_FILE changes */
enum { READ_ONLY = 128, LATER = 256, DEFERRED = 512 };    /* more flags */

/* A header begins each message. The op of a reply is 0 for success. Otherwise args[0] is an error number, and the data is its
 * text. */
struct header {
	uint32_t op;
	uint32_t length; /* of the data that follows */
	uint64_t args[6];
};

struct call {
	struct header request;
	struct header reply;
	const void *data; /* request.length bytes */
	void *into;       /* receives the reply's data, which must be into_size bytes long */
	size_t into_size;
	const int *send_fd; /* a descriptor to send, or NULL */
	int *receive_fd;    /* receives the reply's descriptor, or is NULL */
};

/* All functions return -1 on failure. The flags are those of socket, or of sendmsg for ctl_send. */
int ctl_find(void);         /* finds the path of the node's socket, once */
int ctl_connect(int flags); /* returns a new connection */
int ctl_dial(int flags);    /* ctl_connect, falling back to a connection passed over the line */
int ctl_send(int socket, const struct call *c, int flags);
int ctl_exchange(int socket, struct call *c); /* EPIPE: the connection broke */
int ctl_begin(struct call *c);                /* resends the request until mapd replies, and returns the connection */
int ctl_call(struct call *c);                 /* ctl_begin, closing the connection */

/* The line is a connection to mapd that a program opens at its start and its children inherit. They therefore need neither a new
 * socket, which a sandbox may forbid, nor the socket's path, which chroot and setuid hide. Messages on it have no replies. */
int line_open(void);
int line_send(uint32_t op, uint64_t argument, int fd); /* never waits */

/* These return a new userfaultfd. */
int new_uffd(uint64_t features);
int new_user_uffd(uint64_t features); /* only for the faults of user mode, which needs no privileges */
