/* pthread condition variables and barriers in shared memory. */
#pragma once
#include "base.h"

void conditions_in_child(void);
