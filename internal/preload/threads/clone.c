/* Creates the program's threads. The C library has already prepared the new thread's stack and thread-local storage, in shared
 * memory, when it calls clone. Three threads then take part:
 *
 *     the creator                   on_clone       chooses a rank, and waits for the reply
 *     the dispatcher of that rank   create_thread  starts a thread of the kernel on the new stack
 *     the new thread                begin_thread   replies with its ID, and continues with the creator's registers
 */
#include "clone.h"
#include "placement.h"
#include "rpc.h"
#include "thread.h"
#include "worker.h"

#include <sys/prctl.h>
#include <sys/resource.h>

/* The flags with which glibc's pthread_create calls clone. It tries clone3 first, which fails with ENOSYS here. */
#define PTHREAD_FLAGS (THREAD_FLAGS | CLONE_PARENT_SETTID | CLONE_CHILD_CLEARTID)

/* The arguments of clone on x86-64. */
enum { ARG_FLAGS, ARG_STACK, ARG_PARENT_TID, ARG_CHILD_TID, ARG_TLS };

enum { RED_ZONE = 128 }; /* the bytes below a stack pointer that the ABI leaves to its function */

/* What a thread inherits from its creator, and would otherwise get from the rank's dispatcher. */
struct attributes {
	char name[16];
	long priority; /* as the system call getpriority returns it: 20 minus the nice value */
	long policy;
	struct sched_param parameters;
};

static void read_attributes(struct attributes *attributes) {
	attributes->priority = raw(SYS_getpriority, PRIO_PROCESS, 0);
	attributes->policy = raw(SYS_sched_getscheduler, 0);
	raw(SYS_prctl, PR_GET_NAME, attributes->name);
	raw(SYS_sched_getparam, 0, &attributes->parameters);
}

static void apply_attributes(const struct attributes *attributes) {
	raw(SYS_prctl, PR_SET_NAME, attributes->name);
	raw(SYS_sched_setscheduler, 0, attributes->policy, &attributes->parameters);
	raw(SYS_setpriority, PRIO_PROCESS, 0, 20 - attributes->priority);
}

_Static_assert(REG_R8 == 0 && REG_RDI == 8 && REG_RAX == 13 && REG_RSP == 15 && REG_RIP == 16, "the order of the registers");

/* resume continues with the given registers, which it pops as if they were a stack. Like a system call, it overwrites rcx. */
static __attribute__((naked, noreturn)) void resume(__attribute__((unused)) const greg_t *registers) {
	__asm__("mov %rdi, %rsp\n"
	        "mov 16*8(%rsp), %rcx\n" /* REG_RIP */
	        "pop %r8; pop %r9; pop %r10; pop %r11; pop %r12; pop %r13; pop %r14; pop %r15\n"
	        "pop %rdi; pop %rsi; pop %rbp; pop %rbx; pop %rdx; pop %rax\n"
	        "mov 8(%rsp), %rsp\n" /* REG_RSP */
	        "jmp *%rcx");
}

/* begin_thread is the first function of a thread. It returns from its creator's clone call a second time, as the kernel would. */
static void begin_thread(void *argument) {
	struct rpc *call = argument;
	const struct trap *creator = (struct trap *)call->args[0];
	const struct attributes *attributes = (struct attributes *)call->args[1];
	long stack = creator->args[ARG_STACK];
	volatile int *parent_tid = (int *)creator->args[ARG_PARENT_TID];
	void *join_word = (void *)creator->args[ARG_CHILD_TID];

	/* In the new thread, clone returns 0, on the new stack. */
	mcontext_t state = creator->context->uc_mcontext;
	uint64_t mask = *creator->mask;
	state.gregs[REG_RAX] = 0;
	state.gregs[REG_RSP] = stack;

	/* A thread also inherits the floating-point modes, such as the direction of rounding. */
	__asm__ volatile("ldmxcsr %0; fldcw %1" : : "m"(state.fpregs->mxcsr), "m"(state.fpregs->cwd));
	apply_attributes(attributes);

	thread_enroll(join_word, mask);
	int id = thread_id();
	*parent_tid = id;
	rpc_reply(call, id);

	/* The creator has continued, so call, creator and attributes are no longer valid. */
	set_mask(mask);
	resume(state.gregs);
}

static long create_thread(struct rpc *call) {
	const struct trap *creator = (struct trap *)call->args[0];
	char *stack = (char *)creator->args[ARG_STACK];
	void *tls = (void *)creator->args[ARG_TLS];

	long result = clone_thread(stack - RED_ZONE, tls, begin_thread, call);
	return result < 0 ? result : RPC_LATER;
}

long on_fork(struct trap *t) {
	(void)t;
	refuse("it starts another process (fork, system, popen or posix_spawn); run only the threaded program itself");
}

long on_clone(struct trap *t) {
	long flags = t->args[ARG_FLAGS];

	if (!(flags & CLONE_THREAD)) {
		return on_fork(t);
	}
	if (flags != PTHREAD_FLAGS) {
		refuse("it starts a thread with clone; use pthread_create");
	}

	struct attributes attributes = {0};
	read_attributes(&attributes);
	int to = place_thread();
	return CALL(to, create_thread, (long)t, (long)&attributes);
}
