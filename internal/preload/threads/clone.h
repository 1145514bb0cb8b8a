/* The calls that create a thread or a process. A new thread may start on any rank. New processes are refused. */
#pragma once
#include "trap.h"

handler on_clone, on_fork;
