# Checks 20,000 simulated histories in which nodes lie.
build_program
lazy_gc "$work/dmalloc" sim --liars --count 20000 --seed 1000000
