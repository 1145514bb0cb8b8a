/* Workers are the library's own threads. The program's C library does not know them, and their stacks are private. */
#pragma once
#include "job.h"

/* The bytes below the thread pointer that contain the library's thread-local variables. */
extern size_t tls_span;
size_t own_tls_span(void);

/* A worker blocks all signals, and ends when its function returns. */
void worker_start(void (*function)(void *), void *argument);

/* clone_thread starts a thread with this thread's signal mask. It returns its ID, or a negated error number. */
long clone_thread(char *stack, void *tls, void (*function)(void *), void *argument);
