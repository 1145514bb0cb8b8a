# Runs the README's test command.
tested ./test.sh
