/* Private replacements for the C library's mutexes, pthread_once and thread-specific data. own_calls.c says why they exist. */
#include "own_threads.h"
#include "job.h"

/* A mutex has its state in its first word. It works in private and in shared memory. */
enum { UNLOCKED, LOCKED, AWAITED };

int pthread_mutex_lock(pthread_mutex_t *mutex) {
	_Atomic uint32_t *state = (_Atomic uint32_t *)mutex;
	uint32_t expected = UNLOCKED;
	if (atomic_compare_exchange_strong(state, &expected, LOCKED)) {
		return 0;
	}

	/* A thread that has waited cannot know whether others still do, so it takes the mutex as AWAITED. */
	while (atomic_exchange(state, AWAITED) != UNLOCKED) {
		sleep_on(state, AWAITED, 0);
	}
	return 0;
}

int pthread_mutex_unlock(pthread_mutex_t *mutex) {
	_Atomic uint32_t *state = (_Atomic uint32_t *)mutex;
	uint32_t expected = LOCKED;
	bool uncontended = atomic_compare_exchange_strong(state, &expected, UNLOCKED);
	if (!uncontended) {
		store_and_wake(state, UNLOCKED);
	}
	return 0;
}

int pthread_once(pthread_once_t *done, void (*function)(void)) {
	static pthread_mutex_t lock;
	pthread_mutex_lock(&lock);
	if (!*done) {
		function();
	}
	*done = true;
	return pthread_mutex_unlock(&lock);
}

/* There is only one key. shared_malloc.c uses it to return a thread's cache of free blocks. */
static void (*key_destructor)(void *);
static __thread void *key_value;

int pthread_key_create(pthread_key_t *key, void (*destructor)(void *)) {
	*key = 0;
	key_destructor = destructor;
	return 0;
}

int pthread_setspecific(pthread_key_t key, const void *value) {
	(void)key;
	key_value = (void *)value;
	return 0;
}

void destroy_specific(void) {
	if (key_value) {
		key_destructor(key_value);
	}
}
