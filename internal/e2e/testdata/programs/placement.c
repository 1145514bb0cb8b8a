/* Creates as many threads as its argument says, and prints the rank of each. Under --threads, the rank is in the high bits of a
 * thread's ID (see internal/preload/threads/thread.h). */
#define _GNU_SOURCE
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { TID_BITS = 22 };

static void *print_rank(void *unused) {
	printf("%d", gettid() >> TID_BITS);
	return unused;
}

int main(int argc, char **argv) {
	int count = argc > 1 ? atoi(argv[1]) : 0;
	for (int i = 0; i < count; i++) {
		pthread_t thread;
		if (pthread_create(&thread, NULL, print_rank, NULL) != 0 || pthread_join(thread, NULL) != 0) {
			return 1;
		}
	}
	return 0;
}
