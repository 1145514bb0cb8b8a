# Checks 40,000 simulated histories.
lower_priority 19
build_program
lazy_gc "$work/dmalloc" sim --count 20000 --seed 1000000
lazy_gc "$work/dmalloc" sim --liars --count 20000 --seed 1000000
