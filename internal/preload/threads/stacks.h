/* Each thread of the program has a trap stack, on which the kernel starts all signal handlers, so that a trap takes no space on
 * the thread's own stack. To the kernel, it is the thread's alternate signal stack. The library therefore emulates the alternate
 * stack that the program asks for, and moves a signal's frame to the stack that the program expects. */
#pragma once
#include "trap.h"

/* trap_stack_start gives the calling thread a trap stack, and returns it. */
char *trap_stack_start(void);

/* trap_stack_release makes the trap stack of a thread that has ended available to another thread of this rank. */
void trap_stack_release(char *stack);

/* copy_to_trap_stack copies the context of a trap to the calling thread's trap stack, which must not be in use. */
ucontext_t *copy_to_trap_stack(const ucontext_t *context);

/* resume continues with the registers and the signal mask of a context that copy_to_trap_stack has returned. */
_Noreturn void resume(const ucontext_t *context);

/* return_from_signal is the code to which the library's signal handlers return. It resumes the context at the stack pointer. */
void return_from_signal(void);

/* enter_handler builds the frame for a signal handler of the program, as the kernel would for a thread with this context. It then
 * changes the context, so that resuming it starts that handler. mask is the thread's mask when the signal came. */
void enter_handler(ucontext_t *context, const struct delivery *delivery, uint64_t mask);

/* leave_handler prepares the context of such a frame for the kernel, after the handler has returned. */
void leave_handler(ucontext_t *context);

handler on_sigaltstack;
