# Reduces the output of go test -v to what go test prints without -v. For each test that passed or was skipped, it appends
# a line to the file that the variable results names: PASS or SKIP, the package, the test, and the reason for a skip.

/^=== (RUN|PAUSE|CONT|NAME) / { test = $3; next }
/^    / && test != "" { logs[test, ++logged[test]] = last[test] = $0; next }
{ test = "" }

/^ *--- (PASS|SKIP): / { status[$3] = substr($2, 1, 4); delete logged[$3]; next }
/^ *--- FAIL: / { output[++lines] = $0; show($3); next }
/^(ok  |FAIL|\?   )\t/ { finish($2, $1 == "FAIL"); print; fflush(); next }
/^(# |go: )/ || building && /\.go:[0-9]+:[0-9]+: / { building = 1; print; next }
{ building = 0; output[++lines] = $0 }
END { finish("", 1) }

function show(name,   i) {
	for (i = 1; i <= logged[name]; i++) output[++lines] = logs[name, i]
	delete logged[name]
}

function finish(package, failed,   name, i) {
	for (name in logged) { # these tests were running at a panic or a timeout
		output[++lines] = "=== " name
		show(name)
	}
	for (i = 1; failed && i <= lines; i++) print output[i]
	for (name in status) print status[name] "\t" package "\t" name "\t" (status[name] == "SKIP" ? last[name] : "") >>results
	lines = 0
	split("", logs)
	split("", last)
	split("", status)
}
