/* The implementation of the public header, dmalloc.h. */
#pragma once
#include "base.h"

void holds_in_child(void); /* drops the holds that a child has inherited */
