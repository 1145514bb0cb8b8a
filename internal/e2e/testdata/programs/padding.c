/* Prints on how many pages a few blocks from one call of each allocation function are, and then many blocks. */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

enum { PAGE = 4096, SIZE = 32, FEW = 4, MANY = 128000 };
enum function { MALLOC, CALLOC, REALLOC, ALIGNED, FUNCTIONS };

static void *volatile none; /* the compiler would turn realloc(NULL, size) into malloc */

static void *allocate(enum function function) {
	switch (function) {
	case MALLOC:
		return malloc(SIZE);
	case CALLOC:
		return calloc(2, SIZE / 2);
	case REALLOC:
		return realloc(none, SIZE);
	default:
		return aligned_alloc(SIZE, SIZE);
	}
}

/* pages_of counts how often a block is on another page than the one before it. */
static int pages_of(enum function function, int blocks) {
	int pages = 0;
	uintptr_t last = 0;
	for (int i = 0; i < blocks; i++) {
		uintptr_t page = (uintptr_t)allocate(function) / PAGE;
		pages += page != last;
		last = page;
	}
	return pages;
}

int main(void) {
	for (enum function function = 0; function < FUNCTIONS; function++) {
		printf("%d ", pages_of(function, FEW));
	}

	int needed = MANY * SIZE / PAGE;
	printf("%s\n", pages_of(MALLOC, MANY) < 2 * needed ? "dense" : "sparse");
	return 0;
}
