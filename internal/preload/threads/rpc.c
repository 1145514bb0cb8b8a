#include "rpc.h"
#include "dmalloc.h"

enum { BATCH = 8 }; /* calls of a broadcast that run at once */

struct inbox {
	PAGED struct rpc *_Atomic newest;
	_Atomic uint32_t bell; /* 1 if there may be calls */
};

static SHARED struct {
	PAGED struct inbox *inboxes;
} all;

void rpc_start(void) {
	char *memory = dm_calloc((size_t)ranks + 1, sizeof *all.inboxes);
	if (!memory) {
		refuse("%s", last_error());
	}
	all.inboxes = (struct inbox *)ROUND((uintptr_t)memory, PAGE);
}

void rpc_post(int to, struct rpc *call) {
	struct inbox *box = &all.inboxes[to];
	for (call->next = NULL; !atomic_compare_exchange_strong(&box->newest, &call->next, call);) {
	}
	store_and_wake(&box->bell, 1);
}

void rpc_reply(struct rpc *call, long result) {
	call->result = result;
	store_and_wake(&call->done, 1);
}

void rpc_dispatch(int64_t nanoseconds) {
	struct inbox *box = &all.inboxes[rank];
	sleep_on(&box->bell, 0, nanoseconds);
	box->bell = 0;
	for (struct rpc *call = atomic_exchange(&box->newest, NULL), *next; call; call = next) {
		atomic_fetch_add(&call->done, 0); /* a write gets the page in one fault instead of two */
		next = call->next;
		long result = call->function(call);
		if (result != RPC_LATER) {
			rpc_reply(call, result);
		}
	}
}

static long await(struct rpc *call) {
	while (!call->done) {
		sleep_on(&call->done, 0, 0);
	}
	return call->result;
}

long rpc_call(int to, struct rpc *call) {
	long result = to == rank ? call->function(call) : RPC_LATER;
	if (result != RPC_LATER) {
		return result;
	}
	struct rpc *shared =
		(uintptr_t)call - LIBRARY < LIBRARY_SPAN ? dm_malloc(sizeof *call) : call; /* a worker's stack is private */
	if (!shared) {
		refuse("%s", last_error());
	}
	if (shared != call) {
		*shared = *call;
	}
	if (to != rank) {
		rpc_post(to, shared);
	}
	result = await(shared);
	if (shared != call) {
		*call = *shared;
		dm_free(shared);
	}
	return result;
}

long rpc_broadcast(const struct rpc *call) {
	long sum = 0;
	for (int first = 1; first < ranks; first += BATCH) {
		struct rpc calls[BATCH];
		int n = ranks - first < BATCH ? ranks - first : BATCH;
		for (int i = 0; i < n; i++) {
			calls[i] = *call;
		}
		for (int i = 0; i < n; i++) {
			rpc_post((rank + first + i) % ranks, &calls[i]);
		}
		for (int i = 0; i < n; i++) {
			sum += await(&calls[i]);
		}
	}
	return sum;
}

long rpc_syscall(struct rpc *call) {
	const long *a = call->args;
	return raw6(a[0], a[1], a[2], a[3], a[4], a[5], a[6]);
}
