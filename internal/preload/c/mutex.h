/* pthread mutexes in shared memory. */
#pragma once
#include "base.h"

/* The kinds of libc, and one for the library's own use: a waiter aborts if the holder of a VITAL mutex has died. */
enum { TYPE = 3, ROBUST = 16, PRIORITY_CEILING = 64, VITAL = 1 << 12, DESTROYED = -1 };

/* libc cannot release a shared mutex when a thread waits on a private condition variable, so the thread holds the bridge in its
 * place. Whoever acquires a shared mutex crosses the bridge, and so cannot signal before that thread is waiting. */
extern struct bridge {
	pthread_mutex_t lock;
	_Atomic unsigned users;
} bridge;
