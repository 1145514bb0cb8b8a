/* Turns the program's system calls into calls of their handlers. Unless the filter allows a call, the kernel skips it, and sends
 * the thread SIGSYS. The signal's handler finds the arguments in the saved registers, and stores the result there. */
#include "filter.h"
#include "calls.h"
#include "routing.h"
#include "signals.h"

#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>

enum {
	BY_SECCOMP = 1,     /* SYS_SECCOMP, the si_code of a trapped call */
	SYSCALL_LENGTH = 2, /* the bytes of the instruction syscall */
};

static void on_sigsys(int signal, siginfo_t *info, void *argument) {
	(void)signal;
	ucontext_t *context = argument;
	greg_t *registers = context->uc_mcontext.gregs;

	if (info->si_code != BY_SECCOMP) {
		return; /* home.c has sent it, only to interrupt a call */
	}
	if (info->si_arch != AUDIT_ARCH_X86_64) {
		refuse("it makes a 32-bit system call");
	}

	struct trap trap = {
		.number = info->si_syscall,
		.args = {registers[REG_RDI], registers[REG_RSI], registers[REG_RDX], registers[REG_R10], registers[REG_R8],
	             registers[REG_R9]},
		.context = context,
		.mask = (uint64_t *)&context->uc_sigmask,
		.wait_mask = *(uint64_t *)&context->uc_sigmask,
	};

	/* The mask may have changed without a call, because a signal handler has started. If that handler is now returning, it would
	 * be wasteful to tell the router. */
	if (trap.number != SYS_rt_sigreturn) {
		thread_takes(~*trap.mask);
	}

	current_trap = &trap;
	long result = handle_call(&trap);
	current_trap = NULL;

	if (result == RESTART) {
		/* The thread runs the instruction again, after any signal handlers that are due. */
		registers[REG_RAX] = info->si_syscall;
		registers[REG_RIP] -= SYSCALL_LENGTH;
	} else {
		registers[REG_RAX] = result;
	}

	if (trap.interrupted) {
		deliver(context, &trap.postponed, trap.wait_mask);
	}
}

/* A filter is a program in classic BPF, which has one 32-bit register. */
enum { MAX_INSTRUCTIONS = 2 * FIRST_RECENT + 8 }; /* two for each call, and those before and after them */

struct filter {
	struct sock_filter code[MAX_INSTRUCTIONS];
	unsigned short length;
};

static void emit(struct filter *filter, struct sock_filter instruction) {
	filter->code[filter->length] = instruction;
	filter->length++;
}

/* emit_load loads the register from an offset in struct seccomp_data. */
static void emit_load(struct filter *filter, uint32_t offset) {
	emit(filter, (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offset));
}

static void emit_return(struct filter *filter, uint32_t action) {
	emit(filter, (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, action));
}

/* The last two operands of a jump are the numbers of instructions to skip if the register equals the value, and if
 * it does not. */
static void emit_allow_if_equal(struct filter *filter, uint32_t value) {
	emit(filter, (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 0, 1));
	emit_return(filter, SECCOMP_RET_ALLOW);
}

static void emit_trap_unless_equal(struct filter *filter, uint32_t value) {
	emit(filter, (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 1, 0));
	emit_return(filter, SECCOMP_RET_TRAP);
}

static void build_filter(struct filter *filter) {
	filter->length = 0;

	/* The calls of 32-bit code have other numbers. */
	emit_load(filter, offsetof(struct seccomp_data, arch));
	emit_trap_unless_equal(filter, AUDIT_ARCH_X86_64);

	emit_load(filter, offsetof(struct seccomp_data, nr));
	for (unsigned number = 0; number < FIRST_RECENT; number++) {
		if (runs_directly(number)) {
			emit_allow_if_equal(filter, number);
		}
	}

	/* The library may make any call. No other code has the same high half in its addresses. */
	emit_load(filter, offsetof(struct seccomp_data, instruction_pointer) + sizeof(uint32_t));
	emit_allow_if_equal(filter, LIBRARY >> 32);

	emit_return(filter, SECCOMP_RET_TRAP);
}

static bool install_filter(struct filter *filter) {
	/* Without this, only a privileged process may install a filter. */
	if (raw(SYS_prctl, PR_SET_NO_NEW_PRIVS, 1) != 0) {
		return false;
	}

	/* TSYNC applies the filter to all threads. SPEC_ALLOW keeps the kernel from turning on a slow mitigation of speculation. */
	struct sock_fprog program = {.len = filter->length, .filter = filter->code};
	unsigned flags = SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
	return raw(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program) == 0;
}

void trap_calls(void) {
	struct filter filter;
	build_filter(&filter);

	catch_signal(SIGSYS, on_sigsys, SA_ONSTACK);

	if (!install_filter(&filter)) {
		refuse("the host of rank %d does not allow a seccomp filter", rank);
	}
}
