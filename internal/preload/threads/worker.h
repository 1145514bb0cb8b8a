/* Workers are the library's own threads. The program's C library does not know them, and their stacks are private. */
#pragma once
#include "job.h"

#include <sched.h>

/* The flags of clone for a thread that has its own thread pointer, and shares all else with its process. */
#define THREAD_FLAGS (CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SYSVSEM | CLONE_SIGHAND | CLONE_THREAD | CLONE_SETTLS)

/* tls_span is how many bytes a worker needs below its thread pointer, so that they contain the library's thread-local variables.
 * It must be set before the first worker starts. */
extern size_t tls_span;

/* own_tls_span returns the span for the offset that this rank's loader has given those variables. */
size_t own_tls_span(void);

/* worker_start runs a function on a new worker, which starts with all signals blocked, and ends when the function returns. */
void worker_start(void (*function)(void *), void *argument);

/* clone_thread starts a thread with this thread's signal mask. The function must not return. The result is the thread's ID, or a
 * negated error number. */
long clone_thread(char *stack, void *tls, void (*function)(void *), void *argument);

/* run_substitute runs a function on a new thread while this one is suspended, and reports whether the thread could start. That
 * thread uses this one's stack, thread-local storage and signal mask. The function must end it with the system call exit. */
bool run_substitute(void (*function)(void *), void *argument);
