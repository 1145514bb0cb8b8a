/* The end of the program. If its threads have spent much of their time waiting for pages, a line says so, and names the hottest
 * allocation. */
#pragma once
#include "trap.h"

handler on_exit_group;
