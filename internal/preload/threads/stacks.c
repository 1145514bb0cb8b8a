/* Trap stacks, the program's alternate signal stacks, and the signal frames that move between them. */
#include "stacks.h"
#include "arenas.h"
#include "dmalloc.h"

#include <stddef.h>

/* A trap stack fills a run of the heap, except for the run's header and a guard page. */
#define TRAP_STACK_SIZE (UNIT - 2 * PAGE)

#define AUTODISARM ((int)(1U << 31)) /* SS_AUTODISARM, which the C library's headers omit */

enum {
	RED_ZONE = 128,             /* the bytes below a stack pointer that the ABI leaves to its function */
	MIN_ALTERNATE_STACK = 2048, /* the kernel's MINSIGSTKSZ; in the C library's headers, that is a call of sysconf */
	CLEARED_FLAGS = 0x10500,    /* the processor's direction, trap and resume flags, which a signal handler starts without */
	FP_ALIGNMENT = 64,          /* of the floating-point state */
	FP_SOFTWARE_BYTES = 464,    /* the offset at which the kernel describes that state, with a struct _fpx_sw_bytes */
};

/* The kernel's signal frame. The floating-point state is above it. Its context is the start of the C library's ucontext_t. */
struct frame {
	void (*return_address)(void);
	char context[offsetof(ucontext_t, uc_sigmask) + sizeof(uint64_t)];
	siginfo_t info;
};

static __thread stack_t trap_stack;
static __thread stack_t alternate_stack; /* the program's; its size is 0 if it is disabled */

/* Trap stacks. They are never freed, because their pages are already on this rank, and the heap's lock may not be. */

static pthread_mutex_t spares_lock;
static char *spares; /* a list of the unused ones */

/* link_of returns the place of a spare stack's pointer to the next one. It is at the top, whose page has been touched anyway. */
static char **link_of(char *stack) {
	return (char **)(stack + TRAP_STACK_SIZE) - 1;
}

static char *take_spare(void) {
	pthread_mutex_lock(&spares_lock);
	char *stack = spares;
	if (stack) {
		spares = *link_of(stack);
	}
	pthread_mutex_unlock(&spares_lock);
	return stack;
}

static char *allocate_trap_stack(void) {
	char *guard = dm_malloc(PAGE + TRAP_STACK_SIZE);
	if (!guard) {
		refuse("it needs another %zu KiB for a thread: %s", UNIT / 1024, last_error());
	}
	raw(SYS_mprotect, guard, PAGE, PROT_NONE);
	return guard + PAGE;
}

char *trap_stack_start(void) {
	char *stack = take_spare() ?: allocate_trap_stack();
	trap_stack = (stack_t){.ss_sp = stack, .ss_size = TRAP_STACK_SIZE};
	raw(SYS_sigaltstack, &trap_stack, NULL);
	return stack;
}

void trap_stack_release(char *stack) {
	pthread_mutex_lock(&spares_lock);
	*link_of(stack) = spares;
	spares = stack;
	pthread_mutex_unlock(&spares_lock);
}

/* The program's alternate stack. */

static uintptr_t top_of(const stack_t *stack) {
	return (uintptr_t)stack->ss_sp + stack->ss_size;
}

/* is_on_alternate_stack follows the kernel, for which a thread is never on a stack with SS_AUTODISARM. */
static bool is_on_alternate_stack(uintptr_t stack_pointer) {
	bool inside = stack_pointer > (uintptr_t)alternate_stack.ss_sp && stack_pointer <= top_of(&alternate_stack);
	return inside && !(alternate_stack.ss_flags & AUTODISARM);
}

static stack_t describe_alternate_stack(uintptr_t stack_pointer) {
	stack_t stack = alternate_stack;
	if (stack.ss_size == 0) {
		stack.ss_flags |= SS_DISABLE;
	} else if (is_on_alternate_stack(stack_pointer)) {
		stack.ss_flags |= SS_ONSTACK;
	}
	return stack;
}

static long set_alternate_stack(stack_t stack, uintptr_t stack_pointer) {
	if (is_on_alternate_stack(stack_pointer)) {
		return -EPERM;
	}

	int mode = stack.ss_flags & ~AUTODISARM;
	stack.ss_flags &= AUTODISARM;
	if (mode == SS_DISABLE) {
		stack.ss_sp = NULL;
		stack.ss_size = 0;
	} else if (mode != 0 && mode != SS_ONSTACK) {
		return -EINVAL;
	} else if (stack.ss_size < MIN_ALTERNATE_STACK) {
		return -ENOMEM;
	}
	alternate_stack = stack;
	return 0;
}

static uintptr_t stack_pointer_of(const ucontext_t *context) {
	return (uintptr_t)context->uc_mcontext.gregs[REG_RSP];
}

long on_sigaltstack(struct trap *t) {
	const stack_t *given = (stack_t *)t->args[0];
	stack_t *old_out = (stack_t *)t->args[1];

	uintptr_t stack_pointer = stack_pointer_of(t->context);
	stack_t old = describe_alternate_stack(stack_pointer);
	long error = given ? set_alternate_stack(*given, stack_pointer) : 0;
	if (!error && old_out) {
		*old_out = old;
	}
	return error;
}

/* Signal frames. */

/* Unwinders recognize a signal frame by exactly these two instructions, which call rt_sigreturn. They also look up the byte
 * before them, which must not be in a function, hence the nop. */
__asm__(".text\n"
        "nop\n"
        ".globl return_from_signal\n"
        ".hidden return_from_signal\n"
        "return_from_signal: mov $15, %rax\n"
        "syscall");

void resume(const ucontext_t *context) {
	__asm__ volatile("mov %0, %%rsp; jmp return_from_signal" : : "r"(context) : "memory");
	__builtin_unreachable();
}

static size_t fp_size(const ucontext_t *context) {
	const struct _fpx_sw_bytes *description = (void *)((char *)context->uc_mcontext.fpregs + FP_SOFTWARE_BYTES);
	bool extended = description->magic1 == FP_XSTATE_MAGIC1;
	return extended ? description->extended_size : sizeof *context->uc_mcontext.fpregs;
}

/* The places of a frame and of its floating-point state. */
struct layout {
	struct frame *frame;
	void *fp_state;
};

/* lay_out places a frame below an address. The frame is aligned like that of a function that has just been called. */
static struct layout lay_out(const ucontext_t *context, uintptr_t top) {
	uintptr_t fp_state = ROUND_DOWN(top - fp_size(context), FP_ALIGNMENT);
	uintptr_t frame = ROUND_DOWN(fp_state - sizeof(struct frame), 16) - sizeof(void *);
	return (struct layout){.frame = (struct frame *)frame, .fp_state = (void *)fp_state};
}

static ucontext_t *copy_context(const ucontext_t *context, struct layout to) {
	memcpy(to.fp_state, context->uc_mcontext.fpregs, fp_size(context));
	ucontext_t *copy = memcpy(to.frame->context, context, sizeof to.frame->context);
	copy->uc_mcontext.fpregs = to.fp_state;
	return copy;
}

ucontext_t *copy_to_trap_stack(const ucontext_t *context) {
	ucontext_t *copy = copy_context(context, lay_out(context, top_of(&trap_stack)));
	copy->uc_stack = trap_stack;
	return copy;
}

/* crash ends the program with SIGSEGV, as the kernel does if a frame does not fit. */
static void crash(void) {
	raw(SYS_rt_sigaction, SIGSEGV, &(struct action){.function = (void *)SIG_DFL}, NULL, sizeof(uint64_t));
	raise_here(SIGSEGV);
	set_mask(~BIT(SIGSEGV));
}

/* place_frame chooses the stack for a signal handler of the program. */
static struct layout place_frame(const ucontext_t *context, const struct action *action) {
	uintptr_t top = stack_pointer_of(context) - RED_ZONE;
	bool on_alternate = is_on_alternate_stack(top);
	bool wants_alternate = (action->flags & SA_ONSTACK) && alternate_stack.ss_size > 0;
	if (wants_alternate && !on_alternate) {
		top = top_of(&alternate_stack);
	}

	struct layout layout = lay_out(context, top);
	bool overflows = (wants_alternate || on_alternate) && (void *)layout.frame <= alternate_stack.ss_sp;
	if (overflows) {
		crash();
	}
	return layout;
}

void enter_handler(ucontext_t *context, const struct delivery *delivery, uint64_t mask) {
	const struct action *action = &delivery->action;
	int signal = delivery->info.si_signo;

	struct layout layout = place_frame(context, action);
	ucontext_t *saved = copy_context(context, layout);
	layout.frame->return_address = action->restorer;
	layout.frame->info = delivery->info;

	saved->uc_stack = alternate_stack;
	if (alternate_stack.ss_size == 0) {
		saved->uc_stack.ss_flags |= SS_DISABLE;
	}
	if (alternate_stack.ss_flags & AUTODISARM) {
		alternate_stack = (stack_t){0};
	}

	greg_t *registers = context->uc_mcontext.gregs;
	registers[REG_RIP] = (greg_t)action->function;
	registers[REG_RSP] = (greg_t)layout.frame;
	registers[REG_RDI] = signal;
	registers[REG_RSI] = (greg_t)&layout.frame->info;
	registers[REG_RDX] = (greg_t)saved;
	registers[REG_RAX] = 0;
	registers[REG_EFL] &= ~CLEARED_FLAGS;
	context->uc_mcontext.fpregs = NULL; /* the kernel then resets the floating-point state */

	uint64_t own_signal = (action->flags & SA_NODEFER) ? 0 : BIT(signal);
	*(uint64_t *)&context->uc_sigmask = without_sigsys(mask | action->mask | own_signal);
}

/* The kernel installs the alternate stack of the context that it resumes. That must be the trap stack of this thread, which need
 * not be the one on which the handler began. */
void leave_handler(ucontext_t *context) {
	set_alternate_stack(context->uc_stack, (uintptr_t)context); /* the kernel ignores an error too */
	context->uc_stack = trap_stack;
}
