/* Opens mailboxes, and sends and receives their datagrams. */
#include "mailbox.h"
#include "ctlsock.h"
#include "view.h"

extern char __start_shared[] __attribute__((visibility("hidden")));

/* A mailbox belongs to a memory. All ranks choose the one that has the SHARED variables. */
int mailbox_open(uint64_t *id) {
	struct view view;
	if (!view_find(__start_shared, 1, &view)) {
		return -1;
	}

	int socket;
	struct call call = {.request = {.op = MAILBOX, .args = {view.address, view.token}}, .receive_fd = &socket};
	if (ctl_call(&call) != 0) {
		return -1;
	}
	*id = call.reply.args[0];
	return socket;
}

/* mapd closes a mailbox only together with its memory, so the rank ends as it would at its next access. */
static _Noreturn void end_without_memory(void) {
	static _Atomic bool reported;
	set_exact_mask(ALL_SIGNALS);
	while (atomic_exchange(&reported, true)) {
		raw(SYS_pause, 0);
	}
	job_print("rank %d cannot continue, because its node no longer serves the program's memory", rank);

	for (;;) {
		long default_action[4] = {0}; /* the kernel's struct sigaction */
		raw(SYS_rt_sigaction, SIGBUS, default_action, NULL, sizeof(uint64_t));
		set_exact_mask(~BIT(SIGBUS));
		raise_here(SIGBUS);
	}
}

static long transfer(long number, int socket, struct msghdr *message, int flags) {
	long length;
	do {
		length = raw(number, socket, message, flags);
	} while (length == -EINTR);

	bool closed = length == 0 || length == -EPIPE || length == -ECONNRESET;
	if (closed) {
		end_without_memory();
	}
	return length;
}

long mailbox_send(int socket, struct iovec *parts, size_t count) {
	return transfer(SYS_sendmsg, socket, &(struct msghdr){.msg_iov = parts, .msg_iovlen = count}, MSG_NOSIGNAL);
}

long mailbox_receive(int socket, struct iovec *parts, size_t count, int flags) {
	return transfer(SYS_recvmsg, socket, &(struct msghdr){.msg_iov = parts, .msg_iovlen = count}, flags);
}
