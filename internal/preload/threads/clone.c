/* Creates the program's threads. The C library has already prepared the new thread's stack and thread-local storage, in shared
 * memory, when it calls clone. Three threads then take part:
 *
 *     the creator                   on_clone       chooses a rank, and waits for the reply
 *     the dispatcher of that rank   create_thread  starts a thread of the kernel on the new stack
 *     the new thread                begin_thread   replies with its ID, and continues with the creator's registers
 */
#include "clone.h"
#include "placement.h"
#include "procfs.h"
#include "rpc.h"
#include "stacks.h"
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

/* begin_thread is the first function of a thread. It returns from its creator's clone call a second time, as the kernel would. */
static void begin_thread(void *argument) {
	struct rpc *call = argument;
	const struct trap *creator = (struct trap *)call->args[0];
	const struct attributes *attributes = (struct attributes *)call->args[1];
	long stack = creator->args[ARG_STACK];
	volatile int *parent_tid = (int *)creator->args[ARG_PARENT_TID];
	void *join_word = (void *)creator->args[ARG_CHILD_TID];

	apply_attributes(attributes);
	thread_enroll(join_word);

	/* The thread inherits the registers, the floating-point modes and the signal mask. Its clone returns 0, on the new stack. */
	ucontext_t *context = copy_to_trap_stack(creator->context);
	context->uc_mcontext.gregs[REG_RAX] = 0;
	context->uc_mcontext.gregs[REG_RSP] = stack;

	int id = thread_id();
	*parent_tid = id;
	rpc_reply(call, id);

	/* The creator has continued, so call, creator and attributes are no longer valid. */
	resume(context);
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
	const char *script = script_name();
	if (script) {
		refuse("%.200s is a script, which starts another process (fork, system, popen or posix_spawn); if it is a wrapper, "
		       "give dmalloc run the program that it finally starts",
		       script);
	}
	refuse("it starts another process (fork, system, popen or posix_spawn); run only the threaded program itself, "
	       "without a pager or other helper programs");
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
