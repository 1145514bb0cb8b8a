/* The program's threads. The C library creates, joins and synchronizes them with clone, exit and futex, which work between ranks
 * here. */
#pragma once
#include "trap.h"

/* The ID that the program sees is the kernel's, with the rank above it. */
enum { TID_BITS = 22 };
static inline int rank_of(long tid) {
	return tid > 0 && tid >> TID_BITS < ranks ? (int)(tid >> TID_BITS) : 0;
}
static inline long kernel_id(long tid) {
	return tid - ((long)rank_of(tid) << TID_BITS);
}

void thread_adopt_main(void); /* on the program's first thread, before its memory moves */
int program_id(void);

/* Each thread says which signals it would take, so that thread_taking can find one on this rank. That returns its kernel ID, or
 * 0. */
void thread_takes(uint64_t signals);
int thread_taking(int signal);

handler on_clone, on_exit_thread, on_gettid, on_getpid, on_set_robust_list;
handler on_thread_call, on_priority; /* calls that name a thread in their first or second argument */
