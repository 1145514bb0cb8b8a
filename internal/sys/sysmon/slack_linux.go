//go:build !portable

package sysmon

/*
#cgo LDFLAGS: -Wl,--wrap=pthread_create

#define _GNU_SOURCE
#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

#define MONITOR_SLACK 2000000 // ns

int __real_pthread_create(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *);

static int several_processors(void) {
	const char *asked = getenv("GOMAXPROCS");
	if (asked && strcmp(asked, "1") == 0)
		return 0;
	cpu_set_t set;
	return sched_getaffinity(0, sizeof set, &set) != 0 || CPU_COUNT(&set) > 1; // it fails if they are too many for the set
}

int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*start)(void *), void *arg) {
	static int usual; // set by the first call, when there is no other thread
	int own = prctl(PR_GET_TIMERSLACK, 0, 0, 0, 0), slack = usual;
	if (own <= 0) // real-time threads have none
		return __real_pthread_create(thread, attr, start, arg);
	if (usual == 0) {
		slack = usual = own;
		if (own < MONITOR_SLACK && several_processors())
			slack = MONITOR_SLACK;
	}
	prctl(PR_SET_TIMERSLACK, (unsigned long)slack, 0, 0, 0);
	int failed = __real_pthread_create(thread, attr, start, arg);
	prctl(PR_SET_TIMERSLACK, (unsigned long)own, 0, 0, 0);
	return failed;
}
*/
import "C"
