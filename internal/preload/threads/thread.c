#include "thread.h"
#include "rpc.h"
#include "standalone.h"
#include "worker.h"

#include <sched.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/resource.h>

#define PTHREAD_FLAGS                                                                                                        \
	(CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SYSVSEM | CLONE_SIGHAND | CLONE_THREAD | CLONE_SETTLS | CLONE_PARENT_SETTID | \
	 CLONE_CHILD_CLEARTID)

enum { RED_ZONE = 128 };

/* A thread of the program on this rank, in private memory. */
struct thread {
	_Atomic uint32_t running; /* the kernel clears it when the thread has left its stack */
	int id;                   /* the kernel's */
	_Atomic uint32_t *joined; /* the word that pthread_join waits on */
	const struct robust_list_head *robust;
	_Atomic uint64_t takes;
	struct thread *next, **previous;
};

static SHARED struct {
	PAGED int pid;
	struct {
		PAGED _Atomic unsigned count;
	} created;
} program;

static pthread_mutex_t lock; /* guards the list */
static struct thread *threads;
static __thread struct thread *self;

static void enroll(void *joined, uint64_t mask) {
	self = private_alloc(sizeof *self);
	*self = (struct thread){.running = 1, .id = (int)raw(SYS_gettid, 0), .joined = joined, .takes = ~mask, .previous = &threads};
	pthread_mutex_lock(&lock);
	if ((self->next = threads)) {
		threads->previous = &self->next;
	}
	threads = self;
	pthread_mutex_unlock(&lock);
}

void thread_adopt_main(void) {
	int *id;
	uint64_t mask;
	size_t size;
	program.pid = (int)raw(SYS_getpid, 0);
	for (id = (int *)pthread_self() + 16; *id != program.pid; id++) { /* the C library's record of the thread has its ID once */
	}
	raw(SYS_rt_sigprocmask, SIG_BLOCK, NULL, &mask, sizeof mask);
	enroll(id, mask);
	raw(SYS_get_robust_list, 0, &self->robust, &size);
}

int program_id(void) {
	return program.pid;
}
void thread_takes(uint64_t signals) {
	self->takes = signals;
}

int thread_taking(int signal) {
	int id = 0;
	pthread_mutex_lock(&lock);
	for (struct thread *t = threads; t && !id; t = t->next) {
		id = t->takes & BIT(signal) ? t->id : 0;
	}
	pthread_mutex_unlock(&lock);
	return id;
}

long on_getpid(struct trap *t) {
	return (void)t, program.pid;
}
long on_gettid(struct trap *t) {
	return (void)t, rank << TID_BITS | self->id;
}

long on_set_robust_list(struct trap *t) {
	self->robust = (void *)t->args[0];
	return 0;
}

_Static_assert(REG_R8 == 0 && REG_RDI == 8 && REG_RAX == 13 && REG_RSP == 15 && REG_RIP == 16, "the order of the registers");

/* resume continues with the given registers. Like a system call, it overwrites rcx. */
static __attribute__((naked, noreturn)) void resume(__attribute__((unused)) const greg_t *registers) {
	__asm__("mov %rdi, %rsp\n"
	        "mov 16*8(%rsp), %rcx\n"
	        "pop %r8; pop %r9; pop %r10; pop %r11; pop %r12; pop %r13; pop %r14; pop %r15\n"
	        "pop %rdi; pop %rsi; pop %rbp; pop %rbx; pop %rdx; pop %rax\n"
	        "mov 8(%rsp), %rsp\n"
	        "jmp *%rcx");
}

/* What a thread inherits from its creator, and would otherwise get from the rank's dispatcher. */
struct attributes {
	char name[16];
	long priority, policy;
	struct sched_param parameters;
};

static void inherit(const struct attributes *a) {
	raw(SYS_prctl, PR_SET_NAME, a->name);
	raw(SYS_sched_setscheduler, 0, a->policy, &a->parameters);
	raw(SYS_setpriority, PRIO_PROCESS, 0, 20 - a->priority); /* getpriority returns 20 minus the nice value */
}

/* begin is the first function of a thread. It returns from its creator's clone call a second time, as the kernel would. */
static void begin(void *call) {
	const struct trap *creator = (struct trap *)((struct rpc *)call)->args[0];
	mcontext_t state = creator->context->uc_mcontext;
	uint64_t mask = *creator->mask;
	state.gregs[REG_RAX] = 0;
	state.gregs[REG_RSP] = creator->args[1];
	__asm__ volatile("ldmxcsr %0; fldcw %1" : : "m"(state.fpregs->mxcsr), "m"(state.fpregs->cwd));
	inherit((struct attributes *)((struct rpc *)call)->args[1]);
	enroll((void *)creator->args[3], mask);
	rpc_reply(call, *(volatile int *)creator->args[2] = (int)on_gettid(NULL));
	set_mask(mask);
	resume(state.gregs);
}

static long create(struct rpc *call) {
	const struct trap *creator = (struct trap *)call->args[0];
	long result = clone_thread((char *)creator->args[1] - RED_ZONE, (void *)creator->args[4], begin, call);
	return result < 0 ? result : RPC_LATER;
}

long on_clone(struct trap *t) {
	if (!(t->args[0] & CLONE_THREAD)) {
		refuse("it starts another process (fork, system, popen or posix_spawn); run only the threaded program itself");
	}
	if (t->args[0] != PTHREAD_FLAGS) {
		refuse("it starts a thread with clone; use pthread_create");
	}
	struct attributes a = {.priority = raw(SYS_getpriority, PRIO_PROCESS, 0), .policy = raw(SYS_sched_getscheduler, 0)};
	raw(SYS_prctl, PR_GET_NAME, a.name);
	raw(SYS_sched_getparam, 0, &a.parameters);
	return CALL((int)(++program.created.count % (unsigned)ranks), create, (long)t, (long)&a);
}

/* bury lets pthread_join return, and the C library reuse the stack, once the thread is gone. */
static void bury(void *thread) {
	struct thread *t = thread;
	while (t->running) {
		futex_wait(&t->running, 1, 1000 * 1000);
	}
	store_and_wake(t->joined, 0);
	sys_munmap(t, sizeof *t);
}

long on_exit_thread(struct trap *t) {
	if (self->robust && self->robust->list.next != &self->robust->list) {
		refuse("a thread ends while it holds a robust mutex");
	}
	destroy_specific();
	pthread_mutex_lock(&lock);
	if ((*self->previous = self->next)) {
		self->next->previous = self->previous;
	}
	pthread_mutex_unlock(&lock);
	raw(SYS_set_tid_address, &self->running);
	worker_start(bury, self);
	return run_here(t);
}

static long run_at_thread(struct trap *t, int position) {
	long *a = t->args, id = (int)a[position];
	if (id == 0 || (rank == 0 && rank_of(id) == 0)) {
		return run_here(t);
	}
	a[position] = kernel_id(id);
	return CALL(rank_of(id), rpc_syscall, t->number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

long on_thread_call(struct trap *t) {
	return run_at_thread(t, 0);
}

long on_priority(struct trap *t) {
	if (t->args[0] != PRIO_PROCESS) {
		refuse("it gets or sets the priority of a process group or a user");
	}
	return run_at_thread(t, 1);
}
