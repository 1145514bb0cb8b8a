/* Clocks. Monotonic clocks count from a machine's start, so every rank converts them to those of rank 0. CPU times are sums over
 * the ranks. The time of day is that of each rank's machine. */
#pragma once
#include "trap.h"

/* clocks_synchronize measures how this rank's monotonic clocks differ from rank 0's. Every other rank calls it at its start. */
void clocks_synchronize(void);

/* local_deadline converts an absolute time of the program to this machine's clock. */
struct timespec local_deadline(clockid_t clock, const struct timespec *at);

/* cpu_time returns the processor time of all ranks, in nanoseconds. */
int64_t cpu_time(void);

/* is_cpu_clock reports whether reading a clock may need calls to other ranks. */
static inline bool is_cpu_clock(clockid_t clock) {
	return clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID;
}

/* program_time is clock_gettime as the program sees it. It returns 0, or a negated error number. */
long program_time(clockid_t clock, struct timespec *now);

handler on_clock_getres, on_clock_gettime, on_clock_nanosleep, on_getrusage, on_times;
