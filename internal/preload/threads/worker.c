/* Starts and ends threads without the C library. A worker's memory is one mapping. From its lowest address on, it has:
 *
 *     a guard page | the stack | thread-local storage (tls_span) | a page with struct worker
 *                                                                ^ the thread pointer
 */
#include "worker.h"

enum {
	STACK_SIZE = 128 << 10,
	STACK_ALIGNMENT = 16,
	TLS_SIZE = 4096, /* more than all thread-local variables of the library */
};

size_t tls_span;

struct worker {
	struct worker *self; /* the ABI requires that the thread pointer points to itself */
	void (*function)(void *);
	void *argument;
	char *memory;
	size_t size;
};

/* The library's thread-local variables are one block at a fixed offset below the thread pointer. error_text is among them, so the
 * block begins less than TLS_SIZE before it. */
size_t own_tls_span(void) {
	char *thread_pointer;
	__asm__("mov %%fs:0, %0" : "=r"(thread_pointer));
	return ROUND((size_t)(thread_pointer - error_text) + TLS_SIZE, PAGE);
}

/* clone takes the flags in rdi, the stack in rsi and the thread pointer in r8. With these flags it ignores rdx and r9, so they
 * carry the function and its argument to the new thread. */
static long clone_with(long flags, char *stack, void *tls, void (*function)(void *), void *argument) {
	long result = SYS_clone;
	uintptr_t aligned_stack = (uintptr_t)stack / STACK_ALIGNMENT * STACK_ALIGNMENT;
	register void *r8 __asm__("r8") = tls;
	register void *r9 __asm__("r9") = argument;
	__asm__ volatile("syscall\n"
	                 "test %%rax, %%rax\n"
	                 "jnz 1f\n" /* only the new thread gets 0 */
	                 "mov %%r9, %%rdi\n"
	                 "push $0\n" /* a return address that ends backtraces */
	                 "jmp *%%rdx\n"
	                 "1:"
	                 : "+a"(result)
	                 : "D"(flags), "S"(aligned_stack), "d"(function), "r"(r8), "r"(r9)
	                 : "rcx", "r11", "memory");
	return result;
}

long clone_thread(char *stack, void *tls, void (*function)(void *), void *argument) {
	return clone_with(THREAD_FLAGS, stack, tls, function, argument);
}

bool run_substitute(void (*function)(void *), void *argument) {
	enum { MARGIN = 512 }; /* more than the red zone and the frame of clone_with */
	char *stack_pointer;
	__asm__ volatile("mov %%rsp, %0" : "=r"(stack_pointer));

	long flags = (THREAD_FLAGS & ~CLONE_SETTLS) | CLONE_VFORK;
	return clone_with(flags, stack_pointer - MARGIN, NULL, function, argument) > 0;
}

static void run_worker(void *argument) {
	struct worker *worker = argument;
	worker->function(worker->argument);

	/* The thread unmaps its own stack, and then exits. In between, neither C code nor a signal handler could run. */
	set_exact_mask(ALL_SIGNALS);
	__asm__ volatile("syscall\n"
	                 "mov %[exit], %%eax\n"
	                 "xor %%edi, %%edi\n"
	                 "syscall"
	                 :
	                 : [exit] "i"(SYS_exit), "a"(SYS_munmap), "D"(worker->memory), "S"(worker->size));
	__builtin_unreachable();
}

void worker_start(void (*function)(void *), void *argument) {
	size_t size = PAGE + STACK_SIZE + tls_span + PAGE;
	char *memory = private_alloc(size);
	char *stack_top = memory + PAGE + STACK_SIZE;

	struct worker *worker = (struct worker *)(memory + size - PAGE);
	*worker = (struct worker){
		.self = worker,
		.function = function,
		.argument = argument,
		.memory = memory,
		.size = size,
	};
	raw(SYS_mprotect, memory, PAGE, PROT_NONE);

	/* The new thread inherits the mask. */
	uint64_t mask = swap_exact_mask(ALL_SIGNALS);
	long id = clone_thread(stack_top, worker, run_worker, worker);
	if (id < 0) {
		refuse("rank %d cannot start another thread; raise ulimit -u on its host", rank);
	}
	set_exact_mask(mask);
}
