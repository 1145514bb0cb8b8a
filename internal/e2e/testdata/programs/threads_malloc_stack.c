/* Calls the allocation functions on the stack of a coroutine, and says whether they have used more than a small one has. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <ucontext.h>

enum { STACK = 64 << 10, LIMIT = 2 << 10, UNUSED = 0x5a };

static ucontext_t caller;
static ucontext_t coroutine;
static unsigned char stack[STACK];
static void *volatile block; /* keeps the compiler from removing the calls */

/* The sizes reach small blocks, large ones, growth of the heap, and the discarding of free memory. */
static void allocate_all(void) {
	for (size_t size = 16; size <= 256 << 20; size *= 8) {
		block = malloc(size);
		memset(block, 1, 16);
		free(block);
		block = calloc(1, size);
		block = realloc(block, 16);
		free(block);
		block = aligned_alloc(8192, size);
		free(block);
	}
	block = malloc(256 << 20);
	free(block);
}

int main(void) {
	memset(stack, UNUSED, sizeof stack);
	getcontext(&coroutine);
	coroutine.uc_stack = (stack_t){.ss_sp = stack, .ss_size = sizeof stack};
	coroutine.uc_link = &caller;
	makecontext(&coroutine, allocate_all, 0);
	swapcontext(&caller, &coroutine);

	size_t used = sizeof stack;
	while (stack[sizeof stack - used] == UNUSED) {
		used--;
	}
	if (used > LIMIT) {
		printf("the calls have used %zu bytes of stack\n", used);
	}
	puts("done");
}
