/* The futex system call, on which all locks of the C library, of C++ and of OpenMP wait. */
#pragma once
#include "trap.h"

handler on_futex;
