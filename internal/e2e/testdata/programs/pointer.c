/* Prints two of its pointers and its process ID. It then follows its input, alternately in the first thread and in a new one:
 *
 *	get OFFSET       prints the text at that offset of the buffer
 *	set OFFSET TEXT  stores a text there
 */
#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SIZE = 3 << 20 };

static char *buffer;

static void *execute(void *line) {
	size_t offset;
	char text[64];
	if (sscanf(line, "set %zu %63s", &offset, text) == 2)
		strcpy(buffer + offset, text);
	else
		assert(sscanf(line, "get %zu", &offset) == 1);
	puts(buffer + offset);
	fflush(stdout);
	return NULL;
}

int main(void) {
	buffer = malloc(SIZE);
	memset(buffer, 1, SIZE);
	strcpy(buffer, "initial");
	printf("%p %p %d\n", (void *)buffer, (void *)getenv("SECRET"), getpid());
	fflush(stdout);

	char line[128];
	for (int turn = 0; fgets(line, sizeof line, stdin); turn++) {
		pthread_t thread;
		if (turn % 2 == 0) {
			execute(line);
		} else {
			assert(pthread_create(&thread, NULL, execute, line) == 0);
			assert(pthread_join(thread, NULL) == 0);
		}
	}
}
