# Checks 20,000 simulated histories.
build_program
lazy_gc "$work/dmalloc" sim --count 20000 --seed 1000000
