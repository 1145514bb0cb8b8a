# Installing leaves the processors mostly idle, so compiling begins meanwhile.
lower_priority 19
if command -v cc >/dev/null; then
	go build ./...
fi
