# Checks 20,000 simulated histories. Each part has its own range of seeds.
first=$((20000 * (part - 1) / parts))
end=$((20000 * part / parts))
build_program
lazy_gc "$work/dmalloc" sim --count $((end - first)) --seed $((1000000 + first))
