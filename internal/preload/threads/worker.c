#include "worker.h"

#include <sched.h>

enum { STACK = 128 << 10, TLS_SIZE = 4096 /* more than all thread-local variables of the library */ };

size_t tls_span;

/* A worker's memory is a guard page, its stack, its thread-local storage, and a page with this. */
struct worker {
	struct worker *self; /* the ABI requires it at the thread pointer */
	void (*function)(void *), *argument;
	char *memory;
	size_t size;
};

size_t own_tls_span(void) {
	char *pointer;
	__asm__("mov %%fs:0, %0" : "=r"(pointer));
	return ROUND((size_t)(pointer - error_text) + TLS_SIZE, PAGE);
}

long clone_thread(char *stack, void *tls, void (*function)(void *), void *argument) {
	long result = SYS_clone,
		 flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SYSVSEM | CLONE_SIGHAND | CLONE_THREAD | CLONE_SETTLS;
	register void *r8 __asm__("r8") = tls, *r9 __asm__("r9") = argument;
	__asm__ volatile("syscall\n"
	                 "test %%rax, %%rax\n"
	                 "jnz 1f\n"
	                 "mov %%r9, %%rdi\n"
	                 "push $0\n" /* a return address that ends backtraces */
	                 "jmp *%%rdx\n"
	                 "1:"
	                 : "+a"(result)
	                 : "D"(flags), "S"((uintptr_t)stack / 16 * 16), "d"(function), "r"(r8), "r"(r9)
	                 : "rcx", "r11", "memory");
	return result;
}

static void run(void *worker) {
	struct worker *w = worker;
	w->function(w->argument);
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){~0ULL}, NULL, sizeof(uint64_t));
	__asm__ volatile("syscall\n" /* the stack is gone after this */
	                 "mov %0, %%eax\n"
	                 "xor %%edi, %%edi\n"
	                 "syscall"
	                 :
	                 : "i"(SYS_exit), "a"(SYS_munmap), "D"(w->memory), "S"(w->size));
	__builtin_unreachable();
}

void worker_start(void (*function)(void *), void *argument) {
	size_t size = PAGE + STACK + tls_span + PAGE;
	char *memory = private_alloc(size);
	struct worker *w = (struct worker *)(memory + size - PAGE);
	*w = (struct worker){w, function, argument, memory, size};
	raw(SYS_mprotect, memory, PAGE, PROT_NONE);
	uint64_t mask;
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){~0ULL}, &mask, sizeof mask);
	if (clone_thread(memory + PAGE + STACK, w, run, w) < 0) {
		refuse("rank %d cannot start another thread; raise ulimit -u on its host", rank);
	}
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &mask, NULL, sizeof mask);
}
