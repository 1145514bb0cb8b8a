/* The options in the environment variable DMALLOC. */
#pragma once
#include "base.h"

extern struct options {
	size_t keep; /* bytes; 0: all */
	bool shm;
} options;

void read_options(const char *text); /* exits if they are invalid */
