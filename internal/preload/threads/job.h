/* What every module needs: the rank, variables that all ranks share, waiting between ranks, and stopping the program. */
#pragma once
#include "base.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* The library has this address in every rank (see the file flags). Its private memory follows. */
#define LIBRARY ((uintptr_t)0x4f0000000000)
#define LIBRARY_SPAN ((uintptr_t)1 << 40)

enum { MAX_RANKS = 256 };

/* A SHARED variable exists once for all ranks, and starts as zeros. Its first member must be PAGED, so that it fills whole pages.
 */
#define SHARED __attribute__((section("shared")))
#define PAGED _Alignas(PAGE)

extern int rank, ranks;

void job_start(void);

/* refuse prints why the program cannot continue, and ends the rank. The launcher then ends the others. */
_Noreturn void refuse(const char *format, ...) __attribute__((format(printf, 1, 2)));
void job_print(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* alias maps the heap's memory at copy a second time, in place of whatever is at start. */
void alias(char *start, const char *copy, size_t size);

/* These work on shared and on private words. sleep_on returns early, or after nanoseconds if that is not 0. */
void sleep_on(_Atomic uint32_t *word, uint32_t value, int64_t nanoseconds);
void store_and_wake(_Atomic uint32_t *word,
                    uint32_t value); /* it does not touch the word afterwards, so the sleeper may free it */

/* Memory that only this rank can use, filled with zeros. */
void *private_alloc(size_t size);
