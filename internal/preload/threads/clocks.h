/* Clocks. Monotonic clocks count from a machine's start, so every rank converts them to those of rank 0. CPU times are sums over
 * the ranks. The time of day is that of each rank's machine. */
#pragma once
#include "trap.h"

void clocks_synchronize(void); /* on the other ranks */

/* local_deadline converts an absolute time of the program to this machine's clock. */
struct timespec local_deadline(clockid_t clock, const struct timespec *at);

/* redirect_vdso changes a copy of rank 0's vDSO, whose code works only with that rank's kernel. */
void redirect_vdso(char *image);

int64_t cpu_time(void); /* of all ranks, in nanoseconds */

handler on_clock_getres, on_clock_gettime, on_clock_nanosleep, on_getrusage, on_times;
