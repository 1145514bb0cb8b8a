/* An OpenMP program. clang's runtime registers it in a file in /dev/shm. */
#include <stdio.h>

int main(void) {
	long sum = 0;
#pragma omp parallel for reduction(+ : sum) num_threads(3)
	for (long i = 0; i < 100000; i++) {
		sum += i % 7;
	}
	printf("%ld\n", sum);
}
