/* pthread mutexes in shared memory. */
#pragma once
#include "base.h"

/* libc cannot release a shared mutex when a thread waits on a private condition variable, so the thread holds the bridge in its
 * place. Whoever acquires a shared mutex crosses the bridge, and so cannot signal before that thread is waiting. */
extern struct bridge {
	pthread_mutex_t lock;
	_Atomic unsigned users;
} bridge;
