# Compiles the source while the step install leaves the processors mostly idle. The step build reports any errors.
if command -v cc >/dev/null; then
	go build ./... || true
fi
