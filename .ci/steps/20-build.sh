# Builds the program that later steps run.
build_program
