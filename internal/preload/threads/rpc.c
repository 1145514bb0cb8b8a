/* Calls between ranks. Each rank has an inbox in the heap, which is a lock-free stack of calls. */
#include "rpc.h"
#include "dmalloc.h"

enum { BATCH = 8 }; /* calls of a broadcast that run at once */

struct inbox {
	PAGED struct rpc *_Atomic newest;
	_Atomic uint32_t bell; /* 1 if there may be calls; the dispatcher sleeps on it */
};

static SHARED struct {
	PAGED struct inbox *inboxes; /* by rank */
} all;

void rpc_start(void) {
	/* The spare inbox leaves space to align the others to pages. */
	char *memory = dm_calloc((size_t)ranks + 1, sizeof *all.inboxes);
	if (!memory) {
		refuse("%s", last_error());
	}
	all.inboxes = (struct inbox *)ROUND((uintptr_t)memory, PAGE);
}

void rpc_post(int to, struct rpc *call) {
	struct inbox *inbox = &all.inboxes[to];
	call->next = NULL;
	while (!atomic_compare_exchange_strong(&inbox->newest, &call->next, call)) {
		/* The failed exchange has stored the newest call in call->next. */
	}
	store_and_wake(&inbox->bell, 1);
}

void rpc_reply(struct rpc *call, long result) {
	call->result = result;
	store_and_wake(&call->done, 1);
}

void rpc_dispatch(int64_t nanoseconds) {
	struct inbox *inbox = &all.inboxes[rank];
	sleep_on(&inbox->bell, 0, nanoseconds);
	inbox->bell = 0;

	struct rpc *call = atomic_exchange(&inbox->newest, NULL);
	while (call) {
		atomic_fetch_add(&call->done, 0); /* a write gets the page in one fault instead of two */
		struct rpc *next = call->next;    /* the call may be gone after its reply */

		long result = call->function(call);
		if (result != RPC_LATER) {
			rpc_reply(call, result);
		}
		call = next;
	}
}

static long await_reply(struct rpc *call) {
	while (!call->done) {
		sleep_on(&call->done, 0, 0);
	}
	return call->result;
}

/* is_private reports whether an address is in the library's private memory, as a worker's stack is. */
static bool is_private(const void *p) {
	return (uintptr_t)p - LIBRARY < LIBRARY_SPAN;
}

long rpc_call(int to, struct rpc *call) {
	if (to == rank) {
		long result = call->function(call);
		if (result != RPC_LATER) {
			return result;
		}
	}

	/* Another rank cannot read a call on a worker's stack, so it gets a copy in the heap. No worker makes a call to its own rank
	 * that replies later, which would reply to the original. */
	struct rpc *shared = call;
	if (is_private(call)) {
		shared = dm_malloc(sizeof *call);
		if (!shared) {
			refuse("%s", last_error());
		}
		*shared = *call;
	}

	if (to != rank) {
		rpc_post(to, shared);
	}
	long result = await_reply(shared);

	if (shared != call) {
		*call = *shared;
		dm_free(shared);
	}
	return result;
}

long rpc_broadcast(const struct rpc *call) {
	long sum = 0;

	/* The other ranks are counted from this one, so first is a distance. */
	for (int first = 1; first < ranks; first += BATCH) {
		struct rpc calls[BATCH];
		int left = ranks - first;
		int count = left < BATCH ? left : BATCH;

		/* All copies are made before the first is posted, after which another rank may take their page. */
		for (int i = 0; i < count; i++) {
			calls[i] = *call;
		}
		for (int i = 0; i < count; i++) {
			rpc_post((rank + first + i) % ranks, &calls[i]);
		}
		for (int i = 0; i < count; i++) {
			sum += await_reply(&calls[i]);
		}
	}
	return sum;
}

long rpc_syscall(struct rpc *call) {
	long number = call->args[0];
	const long *args = &call->args[1];
	return raw6(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}
