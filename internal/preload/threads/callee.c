/* A pool of workers waits at the rank's mailbox, and the kernel gives each datagram to one of them. A call may block, so the last
 * idle worker starts another before it makes one. */
#include "callee.h"
#include "descriptors.h"
#include "files.h"
#include "mailbox.h"
#include "worker.h"

enum { MAX_IDLE = 32 }; /* a worker ends after its call if this many others are waiting */

_Static_assert(sizeof(struct call_request) + MAX_COPIED <= MAX_DATAGRAM, "a request fits in a datagram");

/* The latest call of a channel. */
struct record {
	pthread_mutex_t lock;    /* guards what follows, except that a running call writes its output */
	int worker;              /* the ID of the thread that is making the call, or 0 */
	struct call_reply reply; /* its sequence is set when the call begins */
	char *output;            /* MAX_COPIED bytes, from the first call that has an output on */
	size_t output_length;
};

static SHARED struct {
	PAGED uint64_t of[MAX_RANKS];
} mailboxes;

static struct record *records; /* by channel */
static _Atomic int idle_workers;

/* may_raise reports whether the kernel may have sent SIGPIPE or SIGXFSZ with a result. It also does so after a partial write. */
static bool may_raise(long number, const long args[6], long result) {
	if (result <= 0) {
		return result == -EPIPE || result == -EFBIG;
	}

	switch (number) {
	case SYS_write:
		return result < args[2];
	case SYS_writev:
	case SYS_pwritev2:
	case SYS_sendfile:
	case SYS_splice:
	case SYS_tee:
	case SYS_copy_file_range:
	case SYS_sendmmsg:
		return true;
	default:
		return false;
	}
}

long run_forwarded(long number, const long args[6], int *raised) {
	long result;
	if (!spare_own_descriptors(number, args, &result)) {
		result = raw6(number, args[0], args[1], args[2], args[3], args[4], args[5]);
	}

	*raised = 0;
	if (may_raise(number, args, result)) {
		bool broke_pipe = take_pending(SIGPIPE, NULL) > 0;
		*raised = broke_pipe ? SIGPIPE : (int)take_pending(SIGXFSZ, NULL);
	}
	return result;
}

/* The caller holds the record's lock. If the reply cannot be sent, a query will ask for it again. */
static void send_reply(struct record *record) {
	struct iovec parts[] = {{&record->reply, sizeof record->reply}, {record->output, record->output_length}};
	mailbox_send(own_fd(CALL_MAILBOX), parts, COUNT(parts));
}

/* advance makes a request's call the latest of its channel, and reports whether it was not yet. The caller holds the lock. */
static bool advance(struct record *record, const struct call_request *request) {
	if (request->sequence <= record->reply.sequence) {
		return false;
	}
	record->reply = (struct call_reply){.to = request->reply_to, .sequence = request->sequence};
	record->output_length = 0;
	return true;
}

static void answer_query(struct record *record, const struct call_request *query) {
	pthread_mutex_lock(&record->lock);
	if (advance(record, query)) {
		record->reply.skipped = true;
	}

	/* The lock ensures that the worker gets the signal before it starts another call. */
	bool is_latest = query->sequence == record->reply.sequence;
	if (is_latest && record->worker == 0) {
		send_reply(record);
	} else if (is_latest && query->kind == INTERRUPTING_QUERY) {
		raw(SYS_tkill, record->worker, SIGSYS);
	}
	pthread_mutex_unlock(&record->lock);
}

/* begin_call reports whether the call must be made. A query may have overtaken it. */
static bool begin_call(struct record *record, const struct call_request *request, int worker) {
	pthread_mutex_lock(&record->lock);
	bool is_new = advance(record, request);
	if (is_new) {
		record->worker = worker;
	}
	if (request->buffers.output.size > 0 && !record->output) {
		record->output = private_alloc(MAX_COPIED);
	}
	pthread_mutex_unlock(&record->lock);
	return is_new;
}

/* use_copies makes the arguments point to this rank's copies of the buffers. */
static void use_copies(struct call_request *request, const char *inputs, char *output) {
	const struct buffers *buffers = &request->buffers;
	for (const struct buffer *input = buffers->inputs; input < buffers->inputs + MAX_INPUTS; input++) {
		if (input->size > 0) {
			request->args[input->argument] = (long)inputs;
			inputs += input->size;
		}
	}
	if (buffers->output.size > 0) {
		request->args[buffers->output.argument] = (long)output;
	}
}

static void finish_call(struct record *record, const struct call_request *request, long result, int raised) {
	pthread_mutex_lock(&record->lock);
	record->worker = 0;
	record->reply.result = result;
	record->reply.raised = raised;
	record->output_length = output_length(&request->buffers, result);
	send_reply(record);
	pthread_mutex_unlock(&record->lock);
}

static void serve_calls(void *unused);

static void add_worker(void) {
	idle_workers++;
	worker_start(serve_calls, NULL);
}

/* make_call reports whether the worker is still needed afterwards. */
static bool make_call(struct record *record, struct call_request *request, const char *inputs) {
	int others_idle = atomic_fetch_sub(&idle_workers, 1) - 1;
	if (others_idle == 0) {
		add_worker();
	}

	use_copies(request, inputs, record->output);
	int raised;
	long result = run_forwarded(request->number, request->args, &raised);

	/* The worker counts as idle before it replies, or the caller's next call could start another. */
	bool needed = idle_workers < MAX_IDLE;
	if (needed) {
		idle_workers++;
	}
	finish_call(record, request, result, raised);
	return needed;
}

static void serve_calls(void *unused) {
	(void)unused;
	int id = (int)raw(SYS_gettid, 0);
	char *inputs = private_alloc(MAX_COPIED);
	set_mask(ALL_SIGNALS); /* this unblocks SIGSYS, with which a query can interrupt a call */

	bool needed = true;
	while (needed) {
		struct call_request request;
		struct iovec parts[] = {{&request, sizeof request}, {inputs, MAX_COPIED}};
		long length = mailbox_receive(own_fd(CALL_MAILBOX), parts, COUNT(parts), 0);
		if (length < (long)sizeof request || request.channel >= (unsigned)ranks * MAX_CHANNELS) {
			continue;
		}

		struct record *record = &records[request.channel];
		if (request.kind != NEW_CALL) {
			answer_query(record, &request);
		} else if (begin_call(record, &request, id)) {
			needed = make_call(record, &request, inputs);
		}
	}
	sys_munmap(inputs, MAX_COPIED);
}

void callee_start(void) {
	uint64_t id;
	if (ranks == 1 || own_keep(CALL_MAILBOX, mailbox_open(&id)) < 0) {
		return;
	}

	records = private_alloc((size_t)ranks * MAX_CHANNELS * sizeof *records);
	add_worker();
	mailboxes.of[rank] = id;
}

uint64_t callee_mailbox(int of) {
	return mailboxes.of[of];
}
