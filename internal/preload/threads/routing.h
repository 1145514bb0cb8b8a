/* Routes the signals that are sent to the whole process. They arrive at rank 0, but the only thread that accepts one may be on
 * another rank. A pending signal is always in the queue of one rank's process, from which that rank's kernel delivers it. A
 * worker on rank 0, the router, moves it to a rank that has a thread that accepts it. */
#pragma once
#include "job.h"

/* routing_start starts the router. Rank 0 calls it before the program starts. */
void routing_start(void);

/* thread_takes records which signals the calling thread would accept now: those that it does not block, or waits for. When it
 * returns, such a signal that is pending for the process is on a rank that accepts it. */
void thread_takes(uint64_t signals);

/* route_signals waits until the router has handled all signals that have been sent. It returns those that are still pending. */
uint64_t route_signals(void);
