# Looks for known vulnerabilities in the dependencies.
if curl -fsS --max-time 10 -o /dev/null https://vuln.go.dev/index/db.json 2>/dev/null && GOBIN=$work go install golang.org/x/vuln/cmd/govulncheck@v1.11.0; then
	in_each_module "$work/govulncheck" ./...
else
	unchecked govulncheck "the program or its database could not be downloaded"
fi
