/* Calls on the process or its files that work only with some arguments. */
#pragma once
#include "trap.h"

handler on_open, on_fcntl, on_limit, on_setitimer, on_exec, on_prctl, on_arch_prctl;
