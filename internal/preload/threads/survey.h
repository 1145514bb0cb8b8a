/* The survey lists the memory that the program has when the loader is done. Only rank 0 makes it. */
#pragma once
#include "job.h"

/* A part is a line of /proc/self/maps. */
struct part {
	char *start;
	char *end;
	char *copy;     /* its address in the heap, once image.c has copied it */
	char *contents; /* the bytes before this address are not copied: they are unreadable, or the stack has not reached them */
	int prot;
	bool file;
	bool continues; /* it directly follows the previous part, and belongs to the same object, such as a library */
	char name[48];  /* the last component of its path */
};

struct survey {
	struct part *parts; /* in address order, without the library itself, the heap, and the kernel's special mappings */
	size_t count;
	struct part vdso;  /* zeros if there is none */
	char *stack_limit; /* the start of the part with the main thread's stack */
};

extern struct survey survey;

/* survey_memory fills in the survey. It uses the C library, so it must run before the program's memory moves. */
void survey_memory(void);
