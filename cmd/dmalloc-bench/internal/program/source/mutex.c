/* mutex COUNT prints the seconds that COUNT locks and unlocks of a private mutex take. The second thread and the shared memory
 * keep glibc and dmalloc from using shortcuts that a parallel program would not get. */
#include "bench.h"

#include <fcntl.h>
#include <sys/mman.h>

static void *idle(void *unused) {
	pause();
	return unused;
}

int main(int argc, char **argv) {
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	char name[32];
	sprintf(name, "/bench-mutex-%d", getpid());
	int fd = shm_open(name, O_RDWR | O_CREAT | O_EXCL, 0600);
	CHECK(argc == 2 && fd >= 0 && ftruncate(fd, 4096) == 0);
	CHECK(mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0) != MAP_FAILED && shm_unlink(name) == 0);
	pthread_t thread;
	CHECK(pthread_create(&thread, NULL, idle, NULL) == 0);

	double began = now();
	for (long left = atol(argv[1]); left > 0; left--)
		CHECK(pthread_mutex_lock(&mutex) == 0 && pthread_mutex_unlock(&mutex) == 0);
	printf("%.9f\n", now() - began);
}
