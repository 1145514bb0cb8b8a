/* Calls between ranks, through shared memory. A function has the same address in every rank, and so has all that the program can
 * point to. The caller must block the program's signal handlers, because a handler could leave the frame that holds the call. */
#pragma once
#include "job.h"

struct rpc;
typedef long rpc_function(struct rpc *);

struct rpc {
	rpc_function *function; /* it runs on the rank's dispatcher, so it must not wait for the program or for another rank */
	long args[7], result;
	struct rpc *next;
	_Atomic uint32_t done;
};

/* A function returns this if another thread will call rpc_reply. */
#define RPC_LATER INT64_MIN

void rpc_start(void); /* on rank 0, before any call */

/* rpc_dispatch runs the calls for this rank, after waiting for at most nanoseconds if there are none. */
void rpc_dispatch(int64_t nanoseconds);

void rpc_post(int to, struct rpc *call); /* the call must be in shared memory */
void rpc_reply(struct rpc *call, long result);

/* rpc_call returns the result, and the function's changes to the arguments. If the rank is this one, it calls the function
 * itself. */
long rpc_call(int to, struct rpc *call);
#define CALL(to, f, ...) rpc_call(to, &(struct rpc){.function = f, .args = {__VA_ARGS__}})

/* rpc_broadcast calls a function on all other ranks, from a thread of the program. It returns the sum of the results. */
long rpc_broadcast(const struct rpc *call);
#define BROADCAST(f, ...) rpc_broadcast(&(struct rpc){.function = f, .args = {__VA_ARGS__}})

/* This function makes the system call args[0], which must not block. */
rpc_function rpc_syscall;
