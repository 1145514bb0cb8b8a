/* Remote procedure calls between ranks, through shared memory. Each rank has one worker, its dispatcher, that runs them.
 *
 * A function has the same address in every rank, and so has all that the program can point to, so a call needs no encoding. The
 * caller must block the program's signal handlers, because a handler could jump out of the frame that holds the call. */
#pragma once
#include "job.h"

struct rpc;

/* An rpc_function runs on the rank's dispatcher, so it must not wait for the program or for another rank. It returns the result,
 * or RPC_LATER if another thread will call rpc_reply. */
typedef long rpc_function(struct rpc *);
#define RPC_LATER INT64_MIN

struct rpc {
	rpc_function *function;
	long args[7];
	long result;
	struct rpc *next;      /* in the inbox of the rank that runs it */
	_Atomic uint32_t done; /* 1 once the result is set */
};

/* rpc_start allocates the inboxes. Rank 0 calls it before any rank makes a call. */
void rpc_start(void);

/* rpc_dispatch runs the calls for this rank. If there are none, it first waits as sleep_on does. */
void rpc_dispatch(int64_t nanoseconds);

/* rpc_post sends a call, which must be in shared memory, and does not wait for it. */
void rpc_post(int to, struct rpc *call);

/* rpc_reply completes a call. The caller may then free it at once, together with all that its arguments point to. */
void rpc_reply(struct rpc *call, long result);

/* rpc_call makes a call and waits for its result. The caller also sees the function's changes to the arguments. If the rank is
 * this one, the function runs on the calling thread. */
long rpc_call(int to, struct rpc *call);
#define CALL(to, f, ...) rpc_call(to, &(struct rpc){.function = f, .args = {__VA_ARGS__}})

/* rpc_broadcast calls a function on all other ranks, and returns the sum of the results. Only a thread of the program may use it,
 * because it needs a shared stack. */
long rpc_broadcast(const struct rpc *call);
#define BROADCAST(f, ...) rpc_broadcast(&(struct rpc){.function = f, .args = {__VA_ARGS__}})

/* rpc_syscall makes the system call whose number is the first argument. On a dispatcher, that call must not block. */
rpc_function rpc_syscall;
