/* The program's threads: their IDs, their records, and their end. clone.c creates them.
 *
 * The C library creates, joins and synchronizes threads with clone, exit and futex. The library makes those calls work between
 * ranks, and replaces no pthread function. */
#pragma once
#include "trap.h"

/* The thread ID that the program sees has the kernel's ID in its low bits, and the rank above them. Linux's IDs
 * are below 2^22. */
enum { TID_BITS = 22 };

/* rank_of returns the rank of a thread. It returns 0 for an invalid ID, which the kernel of rank 0 then rejects. */
static inline int rank_of(long tid) {
	bool valid = tid > 0 && (tid >> TID_BITS) < ranks;
	return valid ? (int)(tid >> TID_BITS) : 0;
}

static inline long kernel_id(long tid) {
	return tid - ((long)rank_of(tid) << TID_BITS);
}

/* thread_adopt_main enrolls the program's first thread. That thread calls it, before the program's memory moves. */
void thread_adopt_main(void);

/* thread_enroll gives the calling thread a record and a trap stack. join_word will be cleared when the thread is gone. */
void thread_enroll(void *join_word);

/* thread_id returns the ID of the calling thread as the program sees it. */
int thread_id(void);

/* program_id returns the process ID that the program sees, which is that of rank 0. */
int program_id(void);

handler on_exit_thread, on_gettid, on_getpid, on_set_robust_list;

/* These run a call on the rank of the thread that it names: a sched_* call, or getpriority and setpriority. */
handler on_thread_call, on_priority;
