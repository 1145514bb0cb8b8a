/* malloc COUNT prints the seconds that allocating and freeing COUNT blocks of 16 to 512 bytes takes, in batches. */
#include "bench.h"

#ifdef CLUSTER
#include <dmalloc.h>
#define malloc dm_malloc
#define free dm_free
#endif

enum { BATCH = 1000, STRIDE = 387 }; /* coprime, so that the stride visits every block */

static void batch(void) {
	static unsigned seed;
	static char *volatile blocks[BATCH];
	for (int i = 0; i < BATCH; i++) {
		seed = seed * 1664525 + 1013904223;
		CHECK(blocks[i] = malloc(16 + (seed >> 16) % 497));
		*blocks[i] = 1;
	}
	for (int i = 0; i < BATCH; i++)
		free(blocks[i * STRIDE % BATCH]);
}

int main(int argc, char **argv) {
	CHECK(argc == 2);
	batch(); /* the first call connects to the cluster */
	double began = now();
	for (long left = atol(argv[1]); left > 0; left -= BATCH)
		batch();
	printf("%.9f\n", now() - began);
}
