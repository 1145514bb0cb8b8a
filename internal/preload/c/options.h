/* The options in the environment variable DMALLOC. */
#pragma once
#include "base.h"

extern struct options {
	size_t keep; /* bytes of the heap to keep on this machine; 0 means all */
	bool shm;
} options;

void read_options(const char *text); /* exits if they are invalid */
