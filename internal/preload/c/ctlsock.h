/* The client of mapd's control socket. Package ctlsock describes the messages, and has the same numbers. */
#pragma once
#include "base.h"

enum { OPEN = 1, WATCH, GET, HOLD, PUT, SYNC, FENCE, WAIT, WAKE, ACCEPT, UNLINK, DEVICE, TELL };
enum { ANNOUNCE = 64, INHERIT, ATTACH, NUDGE, CONNECT }; /* on the line, without a reply */
enum { WRITE = 1, COPY = 2, CREATE = 4, ONLY = 8, HANDLE = 16, NAMELESS = 32, POSIX = 64 };

/* Requests for POSIX shared memory. */
enum { OPEN_FILE = 17, FIND_FILE, UNLINK_FILE, CHANGE_FILE, READ_FILE, WRITE_FILE };
enum { SET_SIZE, SET_MINIMUM_SIZE, SET_MODE, SET_OWNER };
enum { READ_ONLY = 128 };

struct call {
	struct letter {
		uint32_t op, length;
		uint64_t args[6];
	} ask, answer;
	const void *data; /* ask.length bytes */
	void *into;       /* has room for the answer's data */
	size_t room;
	const int *give; /* descriptors; NULL: none */
	int *take;
};

int door_find(void);
int door_connect(int flags);
int door_dial(int flags); /* door_connect, or through the line */
int door_send(int socket, const struct call *c, int flags);
int door_ask(int socket, struct call *c); /* EPIPE: the connection broke */
int door_begin(struct call *c);           /* asks until there is an answer, and returns the connection */
int door_call(struct call *c);

/* The line is a connection to mapd that a program opens at its start and its children inherit. They therefore need neither a new
 * socket, which a sandbox may forbid, nor the socket's path, which chroot and setuid hide. Messages on it have no replies. */
int line_open(void);
int line_send(uint32_t op, uint64_t argument, int fd); /* never waits */

int new_uffd(uint64_t features);
