/* A thread borrows a channel for each call. The channel has a mailbox of its own, so the reply wakes the thread directly. It also
 * has a signalfd, which wakes the thread when a signal is pending, but leaves the signal blocked. */
#include "caller.h"
#include "callee.h"
#include "descriptors.h"
#include "mailbox.h"
#include "rpc.h"
#include "trap.h"

#include <poll.h>

/* The milliseconds before a query. Each pause is twice as long as the one before. */
enum {
	FIRST_PAUSE = 100,
	FIRST_PAUSE_OF_INTERRUPTION = 1, /* an interruption has no effect if it comes just before the worker's call */
	LONGEST_PAUSE = 1000,
};

struct channel {
	_Atomic bool busy;
	uint64_t mailbox; /* its ID; 0 until the channel is opened */
	int socket;
	int signals;      /* the signalfd, or -1 on rank 0, which makes only calls that cannot be interrupted */
	uint64_t watched; /* the signals that the signalfd reports */
	uint64_t sequence;
};

static struct channel channels[MAX_CHANNELS];
static _Atomic int usable_channels; /* those that are open, or may be opened */

/* The descriptors of rank 0 are among the program's, so it has only one channel, whose socket is protected and may be moved. */
static int socket_of(const struct channel *channel) {
	return rank == 0 ? own_fd(REPLY_MAILBOX) : channel->socket;
}

void caller_start(void) {
	if (callee_mailbox(rank) == 0) {
		return;
	}
	if (rank != 0) {
		usable_channels = MAX_CHANNELS;
		return;
	}

	channels[0].signals = -1;
	if (own_keep(REPLY_MAILBOX, mailbox_open(&channels[0].mailbox)) >= 0) {
		usable_channels = 1;
	}
}

/* The channels must leave some descriptors for the library's other requests to mapd. */
static bool has_spare_descriptors(int newest) {
	enum { SPARE = 32 };
	long probe = raw(SYS_fcntl, newest, F_DUPFD_CLOEXEC, newest + SPARE);
	close_fd((int)probe);
	return probe >= 0;
}

static bool open_channel(struct channel *channel) {
	channel->signals = (int)raw(SYS_signalfd4, -1, &channel->watched, sizeof channel->watched, O_CLOEXEC);
	if (channel->signals < 0) {
		return false;
	}

	channel->socket = has_spare_descriptors(channel->signals) ? mailbox_open(&channel->mailbox) : -1;
	if (channel->socket < 0) {
		close_fd(channel->signals);
		return false;
	}
	return true;
}

/* borrow_channel returns the first free channel, or NULL. */
static struct channel *borrow_channel(void) {
	for (int i = 0; i < usable_channels; i++) {
		struct channel *channel = &channels[i];
		if (atomic_exchange(&channel->busy, true)) {
			continue;
		}
		if (channel->mailbox != 0 || open_channel(channel)) {
			return channel;
		}

		/* Another attempt would probably fail too, so this channel stays busy, and the later ones are not used. */
		usable_channels = i;
	}
	return NULL;
}

static void watch_signals(struct channel *channel, uint64_t mask) {
	uint64_t admitted = without_sigsys(~mask);
	if (channel->signals >= 0 && channel->watched != admitted) {
		channel->watched = admitted;
		raw(SYS_signalfd4, channel->signals, &admitted, sizeof admitted, 0);
	}
}

static struct iovec part_of(const struct call_request *request, struct buffer buffer) {
	/* The kernel checks the address of an empty part too, and the argument may be a negative number, such as AT_FDCWD. */
	if (buffer.size == 0) {
		return (struct iovec){0};
	}
	return (struct iovec){.iov_base = (void *)request->args[buffer.argument], .iov_len = buffer.size};
}

/* If the request cannot be sent, the first query finds that out. */
static void send_call(struct channel *channel, struct call_request *request) {
	channel->sequence++;
	request->sequence = channel->sequence;
	request->kind = NEW_CALL;

	struct iovec parts[1 + MAX_INPUTS] = {{request, sizeof *request}};
	for (int i = 0; i < MAX_INPUTS; i++) {
		parts[1 + i] = part_of(request, request->buffers.inputs[i]);
	}
	if (mailbox_send(socket_of(channel), parts, COUNT(parts)) >= 0) {
		return;
	}

	/* An input is not readable. The callee's kernel gets the original address, and decides what that means for the call. */
	memset(request->buffers.inputs, 0, sizeof request->buffers.inputs);
	mailbox_send(socket_of(channel), parts, 1);
}

static void send_query(struct channel *channel, struct call_request *request, bool interrupt) {
	request->kind = interrupt ? INTERRUPTING_QUERY : QUERY;
	mailbox_send(socket_of(channel), &(struct iovec){request, sizeof *request}, 1);
}

/* receive_reply takes a datagram, and reports whether it is the reply to the request. Only then does it store the output. */
static bool receive_reply(struct channel *channel, const struct call_request *request, struct call_reply *reply) {
	int socket = socket_of(channel);
	struct iovec parts[] = {{reply, sizeof *reply}, part_of(request, request->buffers.output)};
	if (mailbox_receive(socket, parts, 1, MSG_PEEK | MSG_DONTWAIT) != sizeof *reply) {
		return false;
	}

	bool is_current = reply->sequence == request->sequence;
	long length = mailbox_receive(socket, parts, is_current ? COUNT(parts) : 1, MSG_DONTWAIT);
	if (length == -EFAULT) { /* another thread has unmapped the buffer during the call */
		reply->result = -EFAULT;
		return true;
	}
	return is_current && length > 0;
}

/* wait_for is poll. That fails on rank 0 once the program has set RLIMIT_NOFILE below the count, as some sandboxes do, and a
 * short sleep then replaces it. */
static long wait_for(struct pollfd *events, size_t count, int milliseconds) {
	enum { SLEEP_MICROSECONDS = 1000 };
	long ready = raw(SYS_poll, events, count, milliseconds);
	if (ready != -EINVAL) {
		return ready;
	}
	nap(SLEEP_MICROSECONDS);
	return 0;
}

/* await_reply sends a query after each pause. If a handler becomes due, the queries interrupt the call. The handler cannot run
 * before the callee is done with the arguments, because it may never return. */
static struct call_reply await_reply(struct channel *channel, struct call_request *request, struct remote_call *call) {
	int pause = call->due ? FIRST_PAUSE_OF_INTERRUPTION : FIRST_PAUSE;
	for (;;) {
		/* Once a handler is due, further signals stay pending, and would end every wait at once. */
		struct pollfd events[] = {
			{.fd = socket_of(channel), .events = POLLIN},
			{.fd = call->due ? -1 : channel->signals, .events = POLLIN},
		};
		long ready = wait_for(events, COUNT(events), pause);

		struct call_reply reply;
		if (receive_reply(channel, request, &reply)) {
			return reply;
		}
		if (events[0].revents) { /* that was a second reply to an earlier call */
			continue;
		}

		bool was_due = call->due;
		call->due = admit_signals(call->mask);
		if (call->due && !was_due) {
			send_query(channel, request, true);
			pause = FIRST_PAUSE_OF_INTERRUPTION;
		} else if (ready == 0) {
			send_query(channel, request, call->due);
			pause = (int)least(2 * (size_t)pause, LONGEST_PAUSE);
		}
	}
}

bool call_by_message(int to, struct remote_call *call) {
	struct channel *channel = callee_mailbox(to) ? borrow_channel() : NULL;
	if (!channel) {
		return false;
	}
	watch_signals(channel, call->mask);

	struct call_request request = {
		.to = callee_mailbox(to),
		.reply_to = channel->mailbox,
		.channel = (uint32_t)(rank * MAX_CHANNELS + (channel - channels)),
		.number = call->number,
		.buffers = buffers_of(call->number, call->args),
	};
	memcpy(request.args, call->args, sizeof request.args);

	struct call_reply reply;
	do {
		send_call(channel, &request);
		reply = await_reply(channel, &request, call);
	} while (reply.skipped);
	channel->busy = false;

	call->result = reply.result;
	call->raised = reply.raised;
	return true;
}

long syscall_at(int to, struct remote_call *call) {
	if (to != rank && call_by_message(to, call)) {
		return call->result;
	}
	const long *args = call->args;
	return CALL(to, rpc_syscall, call->number, args[0], args[1], args[2], args[3], args[4], args[5]);
}
