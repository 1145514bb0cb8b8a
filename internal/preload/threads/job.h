/* What every module needs: the rank, variables that all ranks share, waiting between ranks, and stopping the program.
 *
 * A job is one run of a program, and its ranks are the processes that run it together. The library's variables are private to a
 * rank unless they are marked SHARED. docs/design/threads.md explains the design. */
#pragma once
#include "base.h"
#include "masks.h"

#include <elf.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* The library has this address in every rank (see the file flags). Its private memory follows, within the span. */
#define LIBRARY ((uintptr_t)0x4f0000000000)
#define LIBRARY_SPAN ((uintptr_t)1 << 40)

enum { MAX_RANKS = 256 };

/* A SHARED variable exists once for all ranks, and starts as zeros. Its first member must be PAGED, so that it
 * fills whole pages. */
#define SHARED __attribute__((section("shared")))
#define PAGED _Alignas(PAGE)

extern int rank;  /* the number of this rank */
extern int ranks; /* how many there are; 0 before job_start */

/* The linker defines this at the library's own ELF header. */
extern const Elf64_Ehdr __ehdr_start __attribute__((visibility("hidden")));

/* library_segments returns the library's program headers, of which there are __ehdr_start.e_phnum. The library is linked at the
 * address where it runs, so their addresses need no relocation. */
static inline const Elf64_Phdr *library_segments(void) {
	return (const Elf64_Phdr *)((const char *)&__ehdr_start + __ehdr_start.e_phoff);
}

/* job_start connects to this node's mapd, maps the job's heap, and makes the SHARED variables shared. */
void job_start(void);

/* refuse prints why the program cannot continue, and ends the rank. The launcher then ends the others. */
_Noreturn void refuse(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* job_print prints a line to the standard error that this rank had at its start. */
void job_print(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* alias maps the heap's memory at copy a second time, in place of whatever is at start. */
void alias(char *start, const char *copy, size_t size);

/* sleep_on waits while a shared or private word has a value. It returns after at most a second, or after nanoseconds if that is
 * not 0. It may also return early, so the caller checks its condition in a loop. */
void sleep_on(_Atomic uint32_t *word, uint32_t value, int64_t nanoseconds);

/* store_and_wake does not touch the word after the store, so the sleeper may free it. */
void store_and_wake(_Atomic uint32_t *word, uint32_t value);

/* private_alloc maps memory that only this rank can use, filled with zeros. sys_munmap frees it. */
void *private_alloc(size_t size);
