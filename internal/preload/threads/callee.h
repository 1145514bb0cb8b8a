/* Makes the system calls that other ranks send in messages. caller.h is the other side.
 *
 * A rank sends its calls on channels. A channel has one call at a time, and numbers its calls in ascending order. A call is sent
 * only once. If the reply is late, the caller sends a query, because either message may have been lost:
 *
 *     state of the call   what the callee does with a query
 *     not received        replies that it has skipped the call, and will ignore it; the caller sends it again with a new number
 *     running             nothing, or interrupts it if the query says so
 *     finished            repeats the reply
 *
 * Each call therefore runs exactly once. */
#pragma once
#include "buffers.h"

enum { MAX_CHANNELS = 256 }; /* for each rank */

enum request_kind { NEW_CALL, QUERY, INTERRUPTING_QUERY };

/* The inputs of a NEW_CALL follow its request in the datagram. */
struct call_request {
	uint64_t to;       /* the callee's mailbox */
	uint64_t reply_to; /* the channel's mailbox */
	uint64_t sequence; /* the number of the call in its channel, from 1 on */
	uint32_t channel;  /* the caller's rank times MAX_CHANNELS, plus the channel's index there */
	enum request_kind kind;
	long number;
	long args[6];
	struct buffers buffers;
};

/* The call's output follows its reply in the datagram. */
struct call_reply {
	uint64_t to;
	uint64_t sequence;
	long result;
	int raised; /* if positive, the signal that the call has caused */
	bool skipped;
};

/* callee_start starts to serve calls, if this rank can get a mailbox. Each rank calls it before the program starts. */
void callee_start(void);

/* callee_mailbox returns the ID of the mailbox at which a rank serves calls, or 0 if it has none. */
uint64_t callee_mailbox(int of);

/* run_forwarded makes a call on a worker, for a thread of another rank. It stores the signal that the kernel has raised for that
 * thread, or a number below 1. */
long run_forwarded(long number, const long args[6], int *raised);
