/* Sends a system call to another rank in one message, and gets its result in one reply. callee.h describes the protocol. As with
 * any call between ranks, the calling thread must have blocked the program's signal handlers. */
#pragma once
#include "job.h"

struct remote_call {
	long number;
	long args[6];
	uint64_t mask; /* a handler for any other signal interrupts the call; with ALL_SIGNALS, it cannot be interrupted */

	/* The outcome. */
	long result;
	int raised; /* if positive, the signal that the call has caused, which the caller must raise */
	bool due;   /* a signal handler of the program is waiting to run */
};

/* caller_start prepares this rank to send calls. Each rank calls it before the program starts. */
void caller_start(void);

/* call_by_message makes a call on another rank, and waits for its outcome. It returns false without making the call if either
 * rank has no mailbox, or all channels are busy. The caller must then use shared memory. */
bool call_by_message(int to, struct remote_call *call);

/* SYSCALL_AT makes a call that does not block on any rank, from a thread of the program. */
long syscall_at(int to, struct remote_call *call);
#define SYSCALL_AT(to, call, ...) \
	syscall_at(to, &(struct remote_call){.number = call, .args = {__VA_ARGS__}, .mask = ALL_SIGNALS})
